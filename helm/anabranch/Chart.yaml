apiVersion: v2
name: anabranch
description: A distributed stream broker with the wire protocol of Amazon Kinesis Data Streams
type: application
version: 0.8.0
appVersion: 0.8.0
# The preStop sleep action needs 1.30.
kubeVersion: ">=1.30.0-0"
keywords: [kinesis, streaming, broker]
