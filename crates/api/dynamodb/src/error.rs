//! Errors as DynamoDB clients expect them.

use anabranch_table::TableError;

use crate::output::Output;

pub(crate) type Result<T> = std::result::Result<T, Error>;

#[derive(Debug)]
pub struct Error {
    pub status: u16,
    /// The name of the exception.
    pub code: &'static str,
    pub message: String,
    /// A further member of the response.
    detail: Option<(&'static str, Box<Output>)>,
}

/// Formats a `ValidationException`.
macro_rules! invalid {
    ($($format:tt)*) => { $crate::Error::new("ValidationException", format!($($format)*)) };
}

/// Formats a `ValidationException` with the prefix that DynamoDB uses for parameter values.
macro_rules! invalid_parameter {
    ($($format:tt)*) => {
        $crate::error::invalid!("One or more parameter values were invalid: {}", format_args!($($format)*))
    };
}

pub(crate) use {invalid, invalid_parameter};

impl Error {
    pub(crate) fn new(code: &'static str, message: impl Into<String>) -> Self {
        Error { status: 400, code, message: message.into(), detail: None }
    }

    pub(crate) fn with_status(self, status: u16) -> Self {
        Error { status, ..self }
    }

    pub fn into_json(self) -> Vec<u8> {
        self.into_output().to_json()
    }

    pub(crate) fn into_output(self) -> Output {
        // The API model capitalises this member in two exceptions.
        let capital = matches!(self.code, "TransactionCanceledException" | "IdempotentParameterMismatchException");
        let members = [
            ("__type", Output::plain(format!("com.amazonaws.dynamodb.v20120810#{}", self.code))),
            (if capital { "Message" } else { "message" }, Output::plain(self.message)),
        ];
        Output::object(members.into_iter().chain(self.detail.map(|(name, detail)| (name, *detail))))
    }
}

impl From<TableError> for Error {
    fn from(error: TableError) -> Self {
        let mut message = error.to_string();
        let (code, detail) = match error {
            // SDKs would retry a LimitExceededException for the quota, although it does not pass by itself.
            TableError::Validation(_) | TableError::QuotaExceeded => ("ValidationException", None),
            TableError::TableNotFound(_) | TableError::IndexNotFound(_) => ("ResourceNotFoundException", None),
            TableError::TableExists(_) => ("ResourceInUseException", None),
            TableError::TokenMismatch => ("IdempotentParameterMismatchException", None),
            TableError::LimitExceeded(_) => ("LimitExceededException", None),
            TableError::ConditionFailed(item) => ("ConditionalCheckFailedException", Some(("Item", item.into()))),
            TableError::TransactionCanceled(errors) => {
                let codes: Vec<_> = errors.iter().map(reason_code).collect();
                message = format!("{message} [{}]", codes.join(", "));
                (
                    "TransactionCanceledException",
                    Some(("CancellationReasons", errors.into_iter().map(reason).collect())),
                )
            }
        };
        Error { detail: detail.map(|(name, detail)| (name, Box::new(detail))), ..Error::new(code, message) }
    }
}

fn reason_code(error: &Option<TableError>) -> &'static str {
    match error {
        None => "None",
        Some(TableError::ConditionFailed(_)) => "ConditionalCheckFailed",
        Some(_) => "ValidationError",
    }
}

fn reason(error: Option<TableError>) -> Output {
    let code = ("Code", Output::plain(reason_code(&error)));
    let message = ("Message", Output::plain(error.as_ref().map(TableError::to_string)));
    let item = if let Some(TableError::ConditionFailed(item)) = error { item } else { None };
    Output::object([code, message, ("Item", item.into())])
}
