//! Tests of the order, the system calls and the memory of an output.

use super::*;
use std::path::Path;
use std::sync::Arc;
use storage_fs::fs::watch::{IoWatch, READERS_MAX};
use storage_fs::fs::{Fault, FaultRule, FaultyFs, Fs, MemFs, Op, OpenMode, RealFs, WatchedFs};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpSocket};

/// Returns the receiving and the sending end of a connection. The send buffer is small, so many writes are partial.
async fn connect() -> (TcpStream, Transport) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_send_buffer_size(100 << 10).unwrap();
    let sender = socket.connect(listener.local_addr().unwrap()).await.unwrap();
    sender.set_nodelay(true).unwrap();
    (listener.accept().await.unwrap().0, Transport::Plain(sender))
}

/// Sends a small, a large, a small and a large region, each after bytes from memory.
async fn check(fs: &dyn Fs, path: &Path) {
    let content: Vec<u8> = (0..2_000_000_u32).map(|i| (i % 253) as u8).collect();
    let file = fs.open(path, OpenMode::Create).unwrap();
    fs::write_all_at(&*file, &mut [IoSlice::new(&content)], 0).unwrap();
    let (mut client, mut server) = connect().await;

    let mut output = Output::default();
    let mut expected = Vec::new();
    for (position, len) in [(5, 100), (0, 1_900_000), (77, READ_REGION_BYTES_MAX), (99, 40_000)] {
        let memory = vec![position as u8; len / 3];
        expected.extend_from_slice(&memory);
        output.push(Bytes::from(memory));
        expected.extend_from_slice(&content[position..position + len]);
        let region = FileRegion { file: file.clone(), position: position as u64, len };
        output.push_region(region);
    }
    assert_eq!(output.bytes(), expected.len());
    let mut received = vec![0; expected.len()];
    let (written, read) =
        tokio::join!(output.write_all(&mut server), client.read_exact(&mut received));
    written.unwrap();
    read.unwrap();
    assert!(received == expected);
    assert!(output.is_empty());
}

#[tokio::test]
async fn writes_memory_and_files_in_order() {
    let dir = tempfile::tempdir().unwrap();
    check(&RealFs, &dir.path().join("log")).await;
    let memory = MemFs::default();
    memory.create_dir_all(Path::new("/d")).unwrap();
    check(&memory, Path::new("/d/log")).await;
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for sendfile")]
async fn reads_a_large_region_before_sendfile_only_if_it_is_not_cached() {
    let dir = tempfile::tempdir().unwrap();
    let warm = FaultyFs::new(Arc::new(RealFs));
    let cold = FaultyFs::new(Arc::new(RealFs));
    cold.add(FaultRule::next(Op::CacheLookup, usize::MAX, Fault::NotCached));
    check(&warm, &dir.path().join("warm")).await;
    check(&cold, &dir.path().join("cold")).await;
    // The large regions have five parts of up to 512 KiB, or 16 of up to 128 KiB. The small ones take two reads.
    assert_eq!((warm.count(Op::CacheLookup), warm.count(Op::Read)), (5, 2 + 5));
    assert_eq!((cold.count(Op::CacheLookup), cold.count(Op::Read)), (5, 2 + 16));
}

#[tokio::test]
async fn each_small_region_of_a_large_response_takes_one_read_and_no_sendfile() {
    let dir = tempfile::tempdir().unwrap();
    let files = FaultyFs::new(Arc::new(RealFs));
    let content: Vec<u8> = (0..1_600_000_u32).map(|i| (i % 253) as u8).collect();
    let file = files.open(&dir.path().join("log"), OpenMode::Create).unwrap();
    fs::write_all_at(&*file, &mut [IoSlice::new(&content)], 0).unwrap();
    let mut output = Output::default();
    for start in (0..content.len()).step_by(16_000) {
        output.push(Bytes::copy_from_slice(&content[start..start + 40]));
        let position = start as u64 + 40;
        output.push_region(FileRegion { file: file.clone(), position, len: 15_960 });
    }
    assert_eq!(output.bytes_to_gather(), Some(16 * 16_000 + 40));
    let (mut client, mut server) = connect().await;
    let mut received = vec![0; content.len()];
    tokio::try_join!(output.write_all(&mut server), client.read_exact(&mut received)).unwrap();
    assert!(received == content && output.is_empty());
    // A cache lookup precedes each `sendfile`.
    assert_eq!((files.count(Op::CacheLookup), files.count(Op::Read)), (0, 100));
}

#[tokio::test]
async fn many_small_regions_are_not_all_kept_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    let file = RealFs.open(&dir.path().join("log"), OpenMode::Create).unwrap();
    fs::write_all_at(&*file, &mut [IoSlice::new(&[1; 1000])], 0).unwrap();
    let mut output = Output::default();
    for _ in 0..5000 {
        let region = FileRegion { file: file.clone(), position: 0, len: 1000 };
        output.push_region(region);
    }
    assert_eq!(output.bytes(), 5_000_000);
    let (_client, mut server) = connect().await;
    for _ in 0..100 {
        assert_ne!(output.try_write(&mut server).unwrap(), WriteStatus::All);
    }
    let in_memory: usize = output.pieces.iter().map(Piece::memory_bytes).sum();
    assert!(in_memory + output.tail.len() <= GATHERED_BYTES_MAX);
}

#[test]
fn charges_small_unread_responses() {
    let budget = MemoryBudget::new(16 << 20);
    let mut clients: Vec<Output> = (0..100).map(|_| Output::default()).collect();
    let mut taken = 0;
    'all: loop {
        for output in &mut clients {
            if !output.charge(1000, &budget) {
                break 'all;
            }
            output.push(Bytes::from_static(&[0; 1000]));
            taken += 1000;
        }
    }
    let uncharged = clients.len() * UNCHARGED_BYTES_MAX;
    assert!(taken <= budget.capacity_bytes() + uncharged, "{taken} bytes");
    assert!(
        Output::default().charge(1 << 20, &budget),
        "a client without unread responses must get the next one"
    );
    drop(clients);
    assert_eq!(budget.used_bytes(), 0);
}

#[tokio::test]
async fn a_file_that_is_too_short_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let file = RealFs.open(&dir.path().join("log"), OpenMode::Create).unwrap();
    let mut output = Output::default();
    let region = FileRegion { file, position: 0, len: 10 };
    output.push_region(region);
    let (_client, mut server) = connect().await;
    assert_eq!(output.try_write(&mut server).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
}

#[tokio::test]
async fn revoking_a_removed_file_does_not_change_the_bytes_in_flight() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let content: Vec<u8> = (0..20_000_000_u32).map(|i| (i % 253) as u8 + 1).collect();
    let file = RealFs.open(&path, OpenMode::Create).unwrap();
    fs::write_whole(&*file, &content).unwrap();
    let mut output = Output::default();
    output.push_region(FileRegion { file: file.clone(), position: 0, len: content.len() });
    let (mut client, mut server) = connect().await;
    server.writable().await.unwrap();
    while output.try_write(&mut server).unwrap() != WriteStatus::Full {}
    RealFs.remove_file(&path).unwrap();
    file.revoke().unwrap();

    let mut received = Vec::new();
    let write = async move { output.write_all(&mut server).await };
    let (written, _) = tokio::join!(write, client.read_to_end(&mut received));
    assert_eq!(written.unwrap_err().kind(), io::ErrorKind::StaleNetworkFileHandle);
    assert!(!received.is_empty() && content.starts_with(&received));
}

#[tokio::test]
async fn only_a_cold_region_waits_for_a_saturated_directory() {
    for len in [100, 100_000] {
        let dir = tempfile::tempdir().unwrap();
        let faulty = FaultyFs::new(Arc::new(RealFs));
        let rule = FaultRule::next(Op::CacheLookup, usize::MAX, Fault::NotCached);
        faulty.add(FaultRule { path_contains: "cold.log".into(), ..rule });
        let watch = Arc::new(IoWatch::default());
        let inner: Arc<dyn Fs> = Arc::new(faulty);
        let files = WatchedFs::wrap(&inner, &watch, dir.path()).unwrap();
        let mut output = Output::default();
        for name in ["cached.log", "cold.log"] {
            let file = files.open(&dir.path().join(name), OpenMode::Create).unwrap();
            fs::write_whole(&*file, &vec![1; len]).unwrap();
            output.push_region(FileRegion { file, position: 0, len });
        }
        let reads: Vec<_> = (0..READERS_MAX).map(|_| watch.start_read()).collect();
        let (mut client, mut server) = connect().await;
        let mut received = vec![0; len];
        tokio::select! {
            _ = output.write_all(&mut server) => panic!("the cold region must wait"),
            read = client.read_exact(&mut received) => assert_eq!(read.unwrap(), len),
        }
        assert_eq!(output.try_write(&mut server).unwrap(), WriteStatus::Yield);
        assert_eq!(output.bytes(), len);
        drop(reads);
        tokio::try_join!(output.write_all(&mut server), client.read_exact(&mut received)).unwrap();
    }
}
