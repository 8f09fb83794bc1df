"""What is not served says so, and is never ignored."""

import clients
import served


def only_an_operation_outside_the_service_model_is_unknown(node, client):
    operations = [*client.meta.service_model.operation_names, "PurgeStream"]
    responses = {operation: clients.post(node.api, operation, {}).json() for operation in operations}
    unknown = [name for name, response in responses.items() if response.get("__type") == "UnknownOperationException"]
    assert unknown == ["PurgeStream"]
    assert served.operations() == set(client.meta.service_model.operation_names)
