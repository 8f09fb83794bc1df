"""A response means something else at Lambda's Invoke path than at a webhook."""

import pytest
from triggers import Endpoint, Triggers

ERROR = {"errorMessage": "no stock", "errorType": "ValueError"}
# A status and a body, with their results at the Invoke path and at a webhook.
RESPONSES = [
    (200, ERROR, "error", "success"),
    (200, ERROR | {"errorMessage": ""}, "error", "success"),
    (200, {"errorMessage": "", "errorType": ""}, "success", "success"),
    (200, [], "success", "error"),
    (502, ERROR, "error", "unavailable"),
    (502, "a proxy has no backend", "unavailable", "unavailable"),
]


@pytest.mark.parametrize("path", ["/2015-03-31/functions/function/invocations", ""], ids=["lambda", "webhook"])
def only_the_invoke_path_has_the_conventions_of_lambda(node, stream, tmp_path, path):
    with Endpoint() as endpoint, Triggers(node.api, stream, tmp_path) as triggers:
        endpoint.listen()
        triggers.put(*"abcdef")
        options = ["--batch-size=1", "--report-batch-item-failures", "--maximum-retry-attempts=0"]
        worker = triggers.start(endpoint.option + path, *options)
        call = endpoint.next()
        results = []
        for status, body, of_lambda, of_webhook in RESPONSES:
            results.append(of_lambda if path else of_webhook)
            call.respond(status, body)
            call = endpoint.next()
            assert worker.metric("invocations_total", results[-1]) == results.count(results[-1]), (status, body)
        call.respond()
