//! The producer options that correspond to `compression.type` and `acks`.

use std::time::Duration;

use broker_records::producer::{Acks, ProducerConfig};
use clap::{Args, ValueEnum};
use protocol_codec::records::Compression;

#[derive(Clone, Copy, Debug, Args)]
pub(in crate::cli) struct BatchArgs {
    /// Compression codec.
    #[arg(short = 'z', long, value_enum, value_name = "CODEC", default_value_t = Codec::None)]
    compression: Codec,
    /// Compression level: 1 to 9 for gzip, -131072 to 22 for zstd.
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    compression_level: Option<i32>,
    /// Required acknowledgements: all in-sync replicas, the leader (1), or none (0). With 0, records can be lost if a
    /// connection fails.
    #[arg(long, value_enum, value_name = "ACKS", default_value_t = AcksArg::All, allow_negative_numbers = true)]
    acks: AcksArg,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Codec {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum AcksArg {
    #[value(alias = "-1")]
    All,
    #[value(name = "1", alias = "leader")]
    Leader,
    #[value(name = "0", alias = "none")]
    Zero,
}

impl BatchArgs {
    pub(in crate::cli) fn config(self, timeout: Duration) -> ProducerConfig {
        ProducerConfig {
            acks: match self.acks {
                AcksArg::All => Acks::All,
                AcksArg::Leader => Acks::Leader,
                AcksArg::Zero => Acks::Zero,
            },
            compression: match self.compression {
                Codec::None => Compression::None,
                Codec::Gzip => Compression::Gzip,
                Codec::Snappy => Compression::Snappy,
                Codec::Lz4 => Compression::Lz4,
                Codec::Zstd => Compression::Zstd,
            },
            compression_level: self.compression_level,
            delivery_timeout: timeout,
        }
    }
}
