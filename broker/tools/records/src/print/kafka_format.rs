//! Formats records like `kafka-console-consumer`: the value, preceded by the fields that its properties enable.

use std::io::Write as _;

use crate::consumer::ConsumerRecord;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaFormat {
    /// The label before the timestamp, or `None` to omit the timestamp.
    pub timestamp: Option<&'static str>,
    pub has_partition: bool,
    pub has_offset: bool,
    pub has_headers: bool,
    pub key: Option<Deserializer>,
    pub value: Option<Deserializer>,
    pub separator: Vec<u8>,
    pub end: Vec<u8>,
    pub headers_separator: Vec<u8>,
    /// The text printed for null.
    pub null: Vec<u8>,
}

/// How a key or value is interpreted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deserializer {
    Text,
    /// A big-endian integer of 2, 4 or 8 bytes.
    Integer,
}

impl Deserializer {
    /// Looks up a deserializer by its Java class name.
    pub fn from_name(name: &str) -> Option<Self> {
        let class = name.strip_prefix("org.apache.kafka.common.serialization.")?;
        Some(match class {
            "StringDeserializer" | "ByteArrayDeserializer" | "BytesDeserializer" => Self::Text,
            "ShortDeserializer" | "IntegerDeserializer" | "LongDeserializer" => Self::Integer,
            _ => return None,
        })
    }

    fn write(self, out: &mut Vec<u8>, bytes: &[u8]) {
        let number = match (self, bytes) {
            (Self::Integer, [a, b]) => i16::from_be_bytes([*a, *b]).into(),
            (Self::Integer, [a, b, c, d]) => i32::from_be_bytes([*a, *b, *c, *d]).into(),
            (Self::Integer, [a, b, c, d, e, f, g, h]) => {
                i64::from_be_bytes([*a, *b, *c, *d, *e, *f, *g, *h])
            }
            // Print anything that is not an integer unchanged.
            _ => return out.extend_from_slice(bytes),
        };
        out.extend_from_slice(number.to_string().as_bytes());
    }
}

impl KafkaFormat {
    pub(super) fn write(&self, out: &mut Vec<u8>, record: &ConsumerRecord<'_>) {
        // Writing to memory cannot fail.
        let start = out.len();
        if let Some(label) = self.timestamp {
            let _ = write!(out, "{label}:{}", record.timestamp_ms);
            out.extend_from_slice(&self.separator);
        }
        if self.has_partition {
            let _ = write!(out, "Partition:{}", record.partition);
            out.extend_from_slice(&self.separator);
        }
        if self.has_offset {
            let _ = write!(out, "Offset:{}", record.offset);
            out.extend_from_slice(&self.separator);
        }
        if self.has_headers {
            self.write_headers(out, record);
            out.extend_from_slice(&self.separator);
        }
        for (deserializer, field) in [(self.key, record.key), (self.value, record.value)] {
            if let Some(deserializer) = deserializer {
                match field {
                    Some(bytes) => deserializer.write(out, bytes),
                    None => out.extend_from_slice(&self.null),
                }
                out.extend_from_slice(&self.separator);
            }
        }
        if out.len() > start {
            // Replace the last separator with the line terminator.
            out.truncate(out.len() - self.separator.len());
            out.extend_from_slice(&self.end);
        }
    }

    fn write_headers(&self, out: &mut Vec<u8>, record: &ConsumerRecord<'_>) {
        let start = out.len();
        for (index, header) in record.headers.enumerate() {
            if index > 0 {
                out.extend_from_slice(&self.headers_separator);
            }
            out.extend_from_slice(header.key);
            out.push(b':');
            out.extend_from_slice(header.value.unwrap_or(&self.null));
        }
        if out.len() == start {
            out.extend_from_slice(b"NO_HEADERS");
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol_codec::records::Headers;

    use super::*;

    #[test]
    fn matches_kafka_columns() {
        let record = ConsumerRecord {
            partition: 1,
            offset: 7,
            timestamp_ms: 5,
            key: None,
            value: Some(&[0, 0, 0, 0, 0, 0, 1, 0]),
            headers: Headers::default(),
        };
        let all = KafkaFormat {
            timestamp: Some("CreateTime"),
            has_partition: true,
            has_offset: true,
            has_headers: true,
            key: Some(Deserializer::Text),
            value: Some(Deserializer::Integer),
            separator: b"|".to_vec(),
            end: b"\n".to_vec(),
            headers_separator: b",".to_vec(),
            null: b"null".to_vec(),
        };
        let shown = |form: &KafkaFormat| {
            let mut out = Vec::new();
            form.write(&mut out, &record);
            String::from_utf8(out).unwrap()
        };
        assert_eq!(shown(&all), "CreateTime:5|Partition:1|Offset:7|NO_HEADERS|null|256\n");
        let key = KafkaFormat { timestamp: None, has_partition: false, value: None, ..all };
        assert_eq!(shown(&key), "Offset:7|NO_HEADERS|null\n");
    }
}
