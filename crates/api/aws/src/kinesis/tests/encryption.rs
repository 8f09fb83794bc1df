//! The encryption of streams on the wire.

use super::recorder::{received, recorder, response, serve};
use crate::kinesis::Operation::*;
use anabranch_service::messages;
use serde_json::json;

#[tokio::test]
async fn starting_and_stopping_encryption_pass_the_key() {
    for (operation, name) in
        [(StartStreamEncryption, "StartStreamEncryption"), (StopStreamEncryption, "StopStreamEncryption")]
    {
        let body = json!({"StreamName": "orders", "EncryptionType": "KMS", "KeyId": "alias/aws/kinesis"});
        let expected = format!(
            r#"{name} {{ stream: StreamSelector {{ name: Some(StreamName("orders")), arn: None }}, key: KmsKeyId("alias/aws/kinesis") }}"#
        );
        assert_eq!(received(operation, body.clone()).await, expected);
        assert_eq!(response(operation, body).await, "");
        let body = json!({"StreamName": "orders", "EncryptionType": "NONE", "KeyId": "alias/aws/kinesis"});
        let rejected = serve(&recorder(), operation, body.to_string().as_bytes()).await;
        assert_eq!(rejected, Err(messages::encryption_type_not_kms()));
    }
}
