//! Booleans and numbers. Numbers are big-endian.

use super::{Schema, SchemaError, SchemaInfo, SchemaType};
use bytes::Bytes;

macro_rules! primitive {
    ($name:ident, $value:ty, $doc:literal) => {
        primitive!(
            $name,
            $value,
            $doc,
            <$value>::to_be_bytes,
            <$value>::from_be_bytes
        );
    };
    ($name:ident, $value:ty, $doc:literal, $encode:expr, $decode:expr) => {
        #[doc = $doc]
        #[derive(Clone, Copy, Debug, Default)]
        pub struct $name;

        impl Schema for $name {
            type Value = $value;

            fn info(&self) -> Option<SchemaInfo> {
                Some(SchemaInfo::new(SchemaType::$name, Bytes::new()))
            }

            fn encode(&self, value: &$value) -> Result<Bytes, SchemaError> {
                Ok(Bytes::copy_from_slice(&$encode(*value)))
            }

            fn decode(
                &self,
                payload: &Bytes,
                _: Option<&SchemaInfo>,
            ) -> Result<$value, SchemaError> {
                exactly(payload, SchemaType::$name).map($decode)
            }
        }
    };
}

primitive!(Bool, bool, "A boolean.", |it| [u8::from(it)], |[byte]| byte
    != 0);
primitive!(Int8, i8, "An 8-bit integer.");
primitive!(Int16, i16, "A 16-bit integer.");
primitive!(Int32, i32, "A 32-bit integer.");
primitive!(Int64, i64, "A 64-bit integer.");
primitive!(Float, f32, "A 32-bit floating-point number.");
primitive!(Double, f64, "A 64-bit floating-point number.");

fn exactly<const N: usize>(payload: &[u8], kind: SchemaType) -> Result<[u8; N], SchemaError> {
    payload.try_into().map_err(|_| {
        let (size, name) = (payload.len(), kind.name());
        SchemaError(format!("the payload has {size} bytes, but {name} has {N}"))
    })
}
