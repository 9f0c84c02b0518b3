//! Compiles the `.proto` files in pure Rust, so that the build does not need `protoc`.

use std::{collections::BTreeSet, env, fs, path::PathBuf};

use protox::prost_reflect::{
    DescriptorPool, FieldDescriptor, Kind, MessageDescriptor, prost_types::FieldDescriptorProto,
};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut files = Vec::new();
    for entry in fs::read_dir("proto/dragnet/v1")? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "proto") {
            files.push(path);
        }
    }
    // The order of a directory's entries must not affect the generated code.
    files.sort();
    let descriptors = protox::compile(files, ["proto"])?;
    let methods = descriptors.file.iter().flat_map(|file| &file.service).flat_map(|service| &service.method);
    let unary_methods = methods.clone().filter(|rpc| !rpc.client_streaming() && !rpc.server_streaming()).count();
    let messages = methods.flat_map(|rpc| [rpc.input_type(), rpc.output_type()]);
    let messages: BTreeSet<&str> = messages.map(|name| name.trim_start_matches(".dragnet.v1.")).collect();
    let out_dir = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out_dir.join("rpc_messages.rs"), format!("impl_rpc_message!({});", Vec::from_iter(messages).join(" ")))?;
    let pool = DescriptorPool::from_file_descriptor_set(descriptors.clone())?;
    fs::write(out_dir.join("schema.rs"), schema(&pool))?;
    assert_eq!(fields_of(&pool, "DatasetFact"), fields_of(&pool, "FileFact"), "the two messages share a Rust type");

    tonic_prost_build::configure()
        .bytes(".dragnet.v1.RaftRequest")
        .bytes(".dragnet.v1.RaftResponse")
        // The two messages have the same fields. Moving the released one to a common file would break generated code.
        .extern_path(".dragnet.v1.DatasetFact", "crate::v1::FileFact")
        .skip_debug([".dragnet.v1.Secret"])
        .codec_path("crate::codec::SmallBuffers")
        .compile_fds(descriptors)?;
    let generated = out_dir.join("dragnet.v1.rs");
    let code = redirect_unary_calls(&fs::read_to_string(&generated)?);
    let redirected = code.matches("crate::unary::").count();
    assert_eq!(redirected, 2 * unary_methods, "tonic generates different code; update redirect_unary_calls");
    fs::write(out_dir.join("rpcs.rs"), rpc_impls(&pool, &code))?;
    fs::write(generated, code)?;
    println!("cargo:rerun-if-changed=proto");
    Ok(())
}

/// Makes the generated clients and servers call `src/unary.rs` for unary RPCs. tonic has no setting for that.
fn redirect_unary_calls(code: &str) -> String {
    // In a client and in a server, each RPC creates a codec and then passes it to one call of tonic.
    const NEW_CODEC: &str = "let codec = crate::codec::SmallBuffers::default();";
    const CLIENT_CALL: &str = "self.inner.unary(req, path, codec)";
    const SERVER_CALL: &str = "grpc.unary(method, req)";

    let mut parts = code.split(NEW_CODEC);
    let start = parts.next().unwrap_or_default().to_owned();
    parts.fold(start, |code, part| {
        if part.contains(CLIENT_CALL) {
            code + &part.replace(CLIENT_CALL, "crate::unary::call(&mut self.inner, req, path)")
        } else if let Some((_, rest)) = part.split_once(SERVER_CALL) {
            let call = "crate::unary::serve(method, req, max_decoding_message_size, max_encoding_message_size)";
            code + "let res = " + call + rest
        } else {
            code + NEW_CODEC + part
        }
    })
}

/// Returns the implementations of `Rpc` for `src/rpc.rs`. Panics if a path differs from the one in `tonic_code`.
///
/// Two RPCs with the same request type get conflicting implementations, which do not compile.
fn rpc_impls(pool: &DescriptorPool, tonic_code: &str) -> String {
    let mut code = String::new();
    // Raft's RPCs share one request type, which carries openraft's own encoding.
    for service in pool.services().filter(|service| service.name() != "Raft") {
        for method in service.methods() {
            if method.is_client_streaming() || method.is_server_streaming() {
                continue;
            }
            let path = format!("\"/{}/{}\"", service.full_name(), method.name());
            assert!(tonic_code.contains(&path), "tonic does not serve {path}");
            code += &format!(
                "impl Rpc for v1::{} {{ type Response = v1::{}; const PATH: &'static str = {path}; }}\n",
                method.input().name(),
                method.output().name()
            );
        }
    }
    code
}

/// Returns the definitions of the fields of the message `name`.
fn fields_of(pool: &DescriptorPool, name: &str) -> Vec<FieldDescriptorProto> {
    let message = pool.get_message_by_name(&format!("dragnet.v1.{name}")).expect("the message is defined");
    message.descriptor_proto().field.clone()
}

/// Returns the tables of `src/schema.rs`.
fn schema(pool: &DescriptorPool) -> String {
    let messages: Vec<_> = pool.all_messages().collect();
    let index = |message: &MessageDescriptor| messages.iter().position(|other| other == message).expect("in the pool");
    let describe = |field: FieldDescriptor| {
        let kind = match field.kind() {
            Kind::Message(message) => format!("Message({})", index(&message)),
            Kind::String if field.name() == "tenant" => "Tenant".to_owned(),
            Kind::String | Kind::Bytes => "Bytes".to_owned(),
            Kind::Double | Kind::Float | Kind::Fixed32 | Kind::Fixed64 | Kind::Sfixed32 | Kind::Sfixed64 => {
                "Fixed".to_owned()
            }
            _ => "Varint".to_owned(),
        };
        let is_repeated = field.is_list() || field.is_map();
        format!("Field {{ number: {}, kind: Kind::{kind}, is_repeated: {is_repeated} }},", field.number())
    };
    let mut code = "static MESSAGES: &[Message] = &[\n".to_owned();
    for message in &messages {
        let bytes = struct_bytes(message, &[]);
        let fields = message.fields().map(&describe).collect::<String>();
        code += &format!("Message {{ struct_bytes: {bytes}, fields: &[{fields}] }},\n");
    }
    code += "];\n/// Every RPC, from the descriptors of the `.proto` files.\npub static METHODS: &[Method] = &[\n";
    for service in pool.services() {
        for method in service.methods() {
            code += &format!(
                "Method {{ name: \"{}/{}\", streams_requests: {}, streams_responses: {}, request: {} }},\n",
                service.name(),
                method.name(),
                method.is_client_streaming(),
                method.is_server_streaming(),
                index(&method.input())
            );
        }
    }
    code + "];\n"
}

/// Estimates the size of a message's Rust struct, which is nested in the structs `outer`.
fn struct_bytes(message: &MessageDescriptor, outer: &[&MessageDescriptor]) -> usize {
    if outer.contains(&message) {
        return 8; // a recursive field is boxed
    }
    let mut path = outer.to_vec();
    path.push(message);
    let field_bytes = |field: FieldDescriptor| match field.kind() {
        _ if field.is_map() => 48,
        _ if field.is_list() => 24,
        Kind::Message(inner) => 8 + struct_bytes(&inner, &path),
        Kind::String | Kind::Bytes => 24,
        _ => 16,
    };
    message.fields().map(field_bytes).sum()
}
