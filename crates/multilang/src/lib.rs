//! Runs record processors that speak KCL's MultiLang protocol.
