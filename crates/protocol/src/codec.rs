//! A Protobuf codec that saves memory by starting with small buffers. tonic's default is 16 KiB per stream, and a
//! leader may have 10,000 streams of short messages.

use tonic::{
    Status,
    codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};
use tonic_prost::{ProstDecoder, ProstEncoder};

/// Initial buffer size. Fits a job assignment or job result that covers a few rulesets. The buffer grows for longer
/// messages.
const INITIAL_BUFFER_BYTES: usize = 1 << 10;
/// Size threshold for sending a batch of encoded messages. This is tonic's default.
const YIELD_THRESHOLD_BYTES: usize = 32 << 10;

/// A request or response of an RPC.
///
/// prost's methods are generic over the buffer, so every crate that calls them compiles them again. These are not.
pub trait RpcMessage: Sized + Send + Sync + 'static {
    fn write(self, buffer: &mut EncodeBuf<'_>) -> Result<(), Status>;
    fn read(buffer: &mut DecodeBuf<'_>) -> Result<Option<Self>, Status>;
}

macro_rules! impl_rpc_message {
    ($($name:ident)*) => {$(
        impl RpcMessage for crate::v1::$name {
            fn write(self, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
                ProstEncoder::<Self>::default().encode(self, buffer)
            }

            fn read(buffer: &mut DecodeBuf<'_>) -> Result<Option<Self>, Status> {
                ProstDecoder::<Self>::default().decode(buffer)
            }
        }
    )*};
}

include!(concat!(env!("OUT_DIR"), "/rpc_messages.rs"));

/// A codec that sends `Out` and receives `In`.
pub(crate) struct SmallBuffers<Out, In> {
    pub(crate) write: fn(Out, &mut EncodeBuf<'_>) -> Result<(), Status>,
    pub(crate) read: fn(&mut DecodeBuf<'_>) -> Result<Option<In>, Status>,
}

impl<Out: RpcMessage, In: RpcMessage> Default for SmallBuffers<Out, In> {
    fn default() -> Self {
        Self { write: Out::write, read: In::read }
    }
}

impl<Out: Send + 'static, In: Send + 'static> Codec for SmallBuffers<Out, In> {
    type Encode = Out;
    type Decode = In;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self { write: self.write, read: self.read }
    }

    fn decoder(&mut self) -> Self {
        self.encoder()
    }
}

impl<Out, In> Encoder for SmallBuffers<Out, In> {
    type Item = Out;
    type Error = Status;

    fn encode(&mut self, message: Out, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        (self.write)(message, buffer)
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(INITIAL_BUFFER_BYTES, YIELD_THRESHOLD_BYTES)
    }
}

impl<Out, In> Decoder for SmallBuffers<Out, In> {
    type Item = In;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<In>, Status> {
        (self.read)(buffer)
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(INITIAL_BUFFER_BYTES, YIELD_THRESHOLD_BYTES)
    }
}
