//! Generates the list of methods and the forwarding to their handlers from the `.proto` files. `src/services.rs`
//! includes the result, and describes the handlers.

use protox::prost_reflect::{DescriptorPool, MethodDescriptor, ServiceDescriptor};
use std::error::Error;
use std::path::{Path, PathBuf};

const ROOT: &str = "../../../proto";
const PACKAGE_FOLDER: &str = "anabranch/v1";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={ROOT}/{PACKAGE_FOLDER}");
    let mut files = Vec::new();
    for entry in Path::new(ROOT).join(PACKAGE_FOLDER).read_dir()? {
        files.push(Path::new(PACKAGE_FOLDER).join(entry?.file_name()));
    }
    files.retain(|file| file.extension().is_some_and(|extension| extension == "proto"));
    files.sort();
    let pool = DescriptorPool::from_file_descriptor_set(protox::compile(files, [ROOT])?)?;
    let mut code = String::new();
    let mut paths = Vec::new();
    for service in pool.services() {
        code += &implementation(&service);
        paths.extend(service.methods().map(|method| format!("{}/{}", service.full_name(), method.name())));
    }
    code += "/// The `method` label of each method: its path without the leading slash.\n";
    code += &format!("pub(crate) const METHODS: &[&str] = &{paths:#?};\n");
    let out = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("cargo sets OUT_DIR")?);
    Ok(std::fs::write(out.join("services.rs"), code)?)
}

fn implementation(service: &ServiceDescriptor) -> String {
    let name = service.name();
    let module = snake_case(name);
    let methods: String = service.methods().map(|method| forwarding(&module, &method)).collect();
    let allow = r#"#[allow(clippy::useless_conversion, reason = "a handler may return a whole response")]"#;
    format!("{allow}\n#[tonic::async_trait]\nimpl v1::{module}_server::{name} for Call {{\n{methods}}}\n\n")
}

fn forwarding(module: &str, method: &MethodDescriptor) -> String {
    let name = method.name();
    let handler = snake_case(name);
    let output = format!("v1::{}", method.output().name());
    let mut input = format!("v1::{}", method.input().name());
    if method.is_client_streaming() {
        input = format!("tonic::Streaming<{input}>");
    }
    if method.is_server_streaming() {
        format!(
            "    type {name}Stream = ResponseStream<{output}>;
    async fn {handler}(&self, request: Request<{input}>) -> StreamResult<{output}> {{
        {module}::{handler}(self, request).await
    }}\n"
        )
    } else {
        format!(
            "    async fn {handler}(&self, request: Request<{input}>) -> Result<Response<{output}>, Status> {{
        {module}::{handler}(self, request.into_inner()).await.map(Into::into).map_err(|error| error.to_status())
    }}\n"
        )
    }
}

fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}
