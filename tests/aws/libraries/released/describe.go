// Prints the public items of the Go library in the working directory, as `ITEM: FACT; FACT`. A later version may add both.
package main

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// Programs build these with field names, so they can get further fields. The same holds for the generated messages.
var settings = []string{"Client", "ProducerOptions", "Worker"}

func main() {
	listed, err := exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}}={{.Export}}", ".").Output()
	if err != nil {
		log.Fatalf("the library does not compile: %v", err)
	}
	files := map[string]string{}
	for line := range strings.Lines(string(listed)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), "=")
		files[path] = file
	}
	compiled := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })

	for _, path := range []string{"anabranch", "anabranch/anabranchv1"} {
		library, err := compiled.Import(path)
		if err != nil {
			log.Fatal(err)
		}
		for _, name := range library.Scope().Names() {
			if item := library.Scope().Lookup(name); item.Exported() {
				fmt.Printf("%s.%s: %s\n", library.Name(), name, strings.Join(facts(item, path != "anabranch"), "; "))
			}
		}
	}
}

func facts(item types.Object, isGenerated bool) []string {
	switch item := item.(type) {
	case *types.Const:
		return []string{"const " + describe(item.Type()) + " = " + item.Val().String()}
	case *types.TypeName:
		return append(shape(item, isGenerated), methods(item.Type(), isGenerated)...)
	}
	return []string{describe(item.Type())}
}

func shape(item *types.TypeName, isGenerated bool) (facts []string) {
	structure, isStruct := item.Type().Underlying().(*types.Struct)
	if types.IsInterface(item.Type()) {
		return []string{"interface"}
	} else if !isStruct {
		return []string{describe(item.Type().Underlying())}
	}
	for field := range structure.Fields() {
		if field.Exported() {
			facts = append(facts, field.Name()+" "+describe(field.Type()))
		}
	}
	if isGenerated {
		return append(facts, "struct")
	}
	// Programs can build such a struct without field names.
	if len(facts) == structure.NumFields() && !slices.Contains(settings, item.Name()) {
		facts = []string{"is exactly {" + strings.Join(facts, ", ") + "}"}
	}
	if len(facts) > 0 && types.Comparable(item.Type()) {
		facts = append(facts, "comparable")
	}
	return append(facts, "struct")
}

// methods omits those of a generated type, because they follow from its fields or its service's interface.
func methods(value types.Type, isGenerated bool) (facts []string) {
	receiver := value
	if !types.IsInterface(value) {
		if isGenerated {
			return nil
		}
		receiver = types.NewPointer(value)
	}
	for method := range types.NewMethodSet(receiver).Methods() {
		if name := method.Obj().Name(); method.Obj().Exported() {
			if types.NewMethodSet(value).Lookup(nil, name) == nil {
				name = "*" + name
			}
			facts = append(facts, name+" "+describe(method.Type()))
		}
	}
	return facts
}

// describe omits the names of parameters, which no caller depends on.
func describe(value types.Type) string {
	if function, ok := value.(*types.Signature); ok {
		value = types.NewSignatureType(nil, nil, nil, unnamed(function.Params()), unnamed(function.Results()), function.Variadic())
	}
	return strings.ReplaceAll(types.TypeString(value, (*types.Package).Name), "anabranchv1.", "pb.")
}

func unnamed(tuple *types.Tuple) *types.Tuple {
	var variables []*types.Var
	for variable := range tuple.Variables() {
		variables = append(variables, types.NewParam(token.NoPos, nil, "", variable.Type()))
	}
	return types.NewTuple(variables...)
}
