"""Prints the public items of the Python library in a folder, as `ITEM: FACT; FACT`. A later version may add both."""

import dataclasses
import dis
import importlib
import inspect
import pkgutil
import re
import sys


def type_name(annotation):
    """Omits the modules, because an item may move between the private ones."""
    return re.sub(r"\w+\.", "", inspect.formatannotation(annotation))


def signature_facts(function):
    signature = inspect.signature(function)
    required = []
    for index, parameter in enumerate(signature.parameters.values()):
        if parameter.name == "self" or parameter.name.startswith("_"):
            continue
        if parameter.kind != parameter.KEYWORD_ONLY:
            yield f"position {index} is {parameter.name}"
        if parameter.default is parameter.empty:
            required.append(parameter.name)
        else:
            yield f"{parameter.name}={getattr(parameter.default, '__qualname__', None) or repr(parameter.default)}"
    yield f"requires ({', '.join(required)})"
    if signature.return_annotation not in (None, signature.empty):
        yield f"returns {type_name(signature.return_annotation)}"


def class_facts(cls):
    yield from (f"extends {base.__name__}" for base in cls.__mro__[1:] if not base.__name__.startswith("_"))
    if hasattr(cls, "_fields"):
        # Programs unpack it, so it cannot get another field.
        types = cls.__annotations__ | cls.__new__.__annotations__
        yield f"is exactly ({', '.join(f'{name} {type_name(types[name])}' for name in cls._fields)})"
    elif dataclasses.is_dataclass(cls):
        yield from (f"has {field.name}" for field in dataclasses.fields(cls))
    else:
        stored = {step.argval for step in dis.get_instructions(cls.__init__) if step.opname == "STORE_ATTR"}
        yield from (f"has {name}" for name in sorted(stored) if not name.startswith("_"))


def library_items(library):
    for name in library.__all__:
        item = getattr(library, name)
        if not inspect.isclass(item):
            yield name, signature_facts(item) if callable(item) else [f"is {item!r}"]
            continue
        yield name, class_facts(item)
        for method, function in inspect.getmembers(item, inspect.isfunction):
            if method in ("__enter__", "__exit__"):
                yield f"{name}.{method}", ["exists"]
            elif method == "__init__" or not method.startswith("_"):
                yield f"{name}.{method}", signature_facts(function)


def field_fact(field):
    kind = field.message_type or field.enum_type
    words = [field.name, field.number, kind.name if kind else f"type{field.type}"]
    words += ["repeated"] if field.is_repeated else []
    words += ["in", field.containing_oneof.name] if field.containing_oneof else []
    return " ".join(map(str, words))


def message_items(prefix, messages, enums):
    for name, enum in enums.items():
        yield f"{prefix}.{name}", [f"{value.name}={value.number}" for value in enum.values]
    for name, message in messages.items():
        yield f"{prefix}.{name}", ["message", *map(field_fact, message.fields)]
        yield from message_items(f"{prefix}.{name}", message.nested_types_by_name, message.enum_types_by_name)


def method_fact(method):
    request = f"{'stream ' * method.client_streaming}{method.input_type.name}"
    return f"{method.name}({request}) {'stream ' * method.server_streaming}{method.output_type.name}"


def stub_items(package):
    for name in sorted(module.name for module in pkgutil.iter_modules(package.__path__)):
        module = importlib.import_module(f"{package.__name__}.{name}")
        if name.endswith("_pb2"):
            file = module.DESCRIPTOR
            yield from message_items(f"v1.{name}", file.message_types_by_name, file.enum_types_by_name)
            for service in file.services_by_name.values():
                yield f"v1.{name}.{service.name}", map(method_fact, service.methods)
        else:
            yield f"v1.{name}", [item for item in vars(module) if item.endswith(("Stub", "Servicer", "_to_server"))]


if __name__ == "__main__":
    sys.path.insert(0, sys.argv[1])
    items = [*library_items(importlib.import_module("anabranch_client"))]
    items += stub_items(importlib.import_module("anabranch_client.v1"))
    for item, facts in items:
        print(f"{item}: {'; '.join(facts)}")
