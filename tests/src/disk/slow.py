"""Covers the file IMAGE with a rate-limited FUSE file. Usage: slow.py IMAGE MOUNT_POINT

Each line of standard input sets the limits: bytes per second, operations per second (0 means unlimited) and
seconds per flush. If a fourth word follows, each write that contains it fails with EIO. The line "bad POSITION FILE"
instead makes a sector of that file fail all reads until it is written again. When standard input closes, which also
happens if the test is killed, the limits are lifted, and MOUNT_POINT and IMAGE are unmounted. The message layouts
are those of `man 4 fuse`.
"""

import ctypes
import errno
import fcntl
import mmap
import os
import struct
import sys
import time

GETATTR, OPEN, READ, WRITE, STATFS, RELEASE, FSYNC, FLUSH, INIT = 3, 14, 15, 16, 17, 18, 20, 25, 26
WITHOUT_RESPONSE = (2, 36, 42)  # FORGET, INTERRUPT and BATCH_FORGET
BIG_WRITES, MAX_PAGES, DIRECT_IO = 1 << 5, 1 << 22, 1
CLONE_NEWNS, MS_REC, MS_PRIVATE, MNT_DETACH = 0x20000, 0x4000, 0x40000, 2
FIBMAP, FIGETBSZ = 1, 2
# As on Amazon EBS, adjacent requests count as one operation up to this size.
OPERATION_BYTES = 256 << 10
# Unused time is credited up to this many seconds, so that late wakeups do not lower the throughput.
BURST = 0.02

libc = ctypes.CDLL(None, use_errno=True)
limits = (ctypes.c_double * 3).from_buffer(mmap.mmap(-1, 24))
rejected = (ctypes.c_char * 256).from_buffer(mmap.mmap(-1, 256))
# The offsets of the bad sectors in the image. 0 marks an unused entry.
bad_sectors = (ctypes.c_uint64 * 64).from_buffer(mmap.mmap(-1, 512))


def check(result):
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


class Volume:
    """Serves one request at a time, in order."""

    def __init__(self, image):
        self.image, self.busy_until, self.next_offset, self.merged = image, 0, 0, 0

    def wait(self, start, cost):
        # The cost is computed repeatedly, so that new limits also apply to the current request.
        while (left := start + cost() - time.monotonic()) > 0:
            time.sleep(min(left, 0.02))
        self.busy_until = start + cost()

    def transfer(self, offset, size):
        is_merged = offset == self.next_offset and self.merged + size <= OPERATION_BYTES
        self.next_offset, self.merged = offset + size, self.merged * is_merged + size
        amounts = (size, 0 if is_merged else 1)
        start = max(self.busy_until, time.monotonic() - BURST)
        self.wait(start, lambda: max(amount / rate if rate else 0 for amount, rate in zip(amounts, limits)))

    def handle(self, opcode, body):
        if opcode in (READ, WRITE):
            offset, size = struct.unpack_from("8xQI", body)
            self.transfer(offset, size)
            for index, sector in enumerate(bad_sectors):
                if sector and offset <= sector < offset + size:
                    if opcode == READ:
                        raise OSError(errno.EIO, "injected read error")
                    bad_sectors[index] = 0
            if opcode == READ:
                return os.pread(self.image, size, offset)
            if (word := rejected.value) and word in bytes(body[40:]):
                raise OSError(errno.EIO, "injected write error")
            return struct.pack("I4x", os.pwrite(self.image, body[40:], offset))
        if opcode == FSYNC:
            self.wait(time.monotonic(), lambda: limits[2])
            return b""
        if opcode == INIT:
            flags, pages = BIG_WRITES | MAX_PAGES, OPERATION_BYTES // mmap.PAGESIZE
            return struct.pack("4I4x2IH34x", 7, 28, 0, flags, OPERATION_BYTES, 1, pages)
        if opcode == GETATTR:
            return struct.pack("Q8x2Q44x2I20x", 1 << 30, 1, os.fstat(self.image).st_size, 0o100600, 1)
        fixed = {OPEN: struct.pack("8xI4x", DIRECT_IO), STATFS: bytes(80), RELEASE: b"", FLUSH: b""}
        if opcode not in fixed:
            raise OSError(errno.ENOSYS, "unsupported request")
        return fixed[opcode]


def serve(device, volume):
    """Responds to requests until the last user of the file is gone."""
    buffer = memoryview(bytearray(2 * OPERATION_BYTES))
    while True:
        try:
            length = os.readv(device, [buffer])
            opcode, unique = struct.unpack_from("4xIQ", buffer)
            if opcode in WITHOUT_RESPONSE:
                continue
            try:
                status, response = 0, volume.handle(opcode, buffer[40:length])
            except OSError as error:
                status, response = -error.errno, b""
            os.writev(device, [struct.pack("IiQ", 16 + len(response), status, unique), response])
        except OSError as error:
            # ENOENT means that the request was interrupted.
            if error.errno != errno.ENOENT:
                return


def break_sector(position, path):
    """Marks the sector with this position of a file as bad, and removes the file from the page cache."""
    with open(path, "rb") as file:
        os.fsync(file.fileno())
        ioctl = lambda request, value: struct.unpack("i", fcntl.ioctl(file, request, struct.pack("i", value)))[0]
        block_bytes = ioctl(FIGETBSZ, 0)
        block = ioctl(FIBMAP, position // block_bytes)
        assert block > 0, f"{path} has no data at position {position}"
        bad_sectors[list(bad_sectors).index(0)] = block * block_bytes
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def leave_mounts():
    """The last process of a mount namespace unmounts its disks. A killed server would then wait for itself forever."""
    check(libc.unshare(CLONE_NEWNS))
    check(libc.mount(None, b"/", None, MS_REC | MS_PRIVATE, None))
    check(libc.umount2(b"/", MNT_DETACH))


def main(image_path, mount_point):
    # A signal to the test's process group must not prevent the cleanup.
    os.setsid()
    image, device = os.open(image_path, os.O_RDWR), os.open("/dev/fuse", os.O_RDWR)
    options = f"fd={device},rootmode=100000,user_id=0,group_id=0,allow_other"
    check(libc.mount(b"slow-disk", image_path, b"fuse", 0, options.encode()))
    if os.fork() == 0:
        leave_mounts()
        print("serving", flush=True)
        os.closerange(0, 3)
        serve(device, Volume(image))
        os._exit(0)
    # Only the server holds the device, so its death fails all requests instead of blocking them.
    os.close(device)
    try:
        for number, line in enumerate(sys.stdin, 1):
            words = line.split()
            if words[0] == "bad":
                break_sector(int(words[1]), " ".join(words[2:]))
            else:
                limits[:] = [float(word) for word in words[:3]]
                rejected.value = "".join(words[3:]).encode()
            print(f"limits {number} applied", flush=True)
    finally:
        limits[:] = [0] * len(limits)
        rejected.value = b""
        for path in (mount_point, image_path):
            libc.umount2(path, MNT_DETACH)


main(*map(os.fsencode, sys.argv[1:]))
