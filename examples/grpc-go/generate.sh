#!/bin/sh
# Generates the package anabranchv1 in the current Go module: `sh generate.sh PROTO_FOLDER [PROTOC_COMMAND...]`.
set -eu

proto=${1:?usage: sh generate.sh PROTO_FOLDER [PROTOC_COMMAND...]}
shift
[ $# -gt 0 ] || set -- protoc

# The files have no go_package, because the stubs belong to your module. An M option sets it for one file.
module=$(GOWORK=off go list -m)
options=module=$module
for file in "$proto"/anabranch/v1/*.proto; do
    options=$options,Manabranch/v1/${file##*/}=$module/anabranchv1
done

"$@" -I "$proto" \
    --plugin=protoc-gen-go="$(go tool -n protoc-gen-go)" --go_out=. --go_opt="$options" \
    --plugin=protoc-gen-go-grpc="$(go tool -n protoc-gen-go-grpc)" --go-grpc_out=. --go-grpc_opt="$options" \
    "$proto"/anabranch/v1/*.proto
