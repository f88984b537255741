//! The baseline: receives the frames of `replay`, checks each batch's CRC and appends it to a file;
//! answers fetches with `sendfile`.
//!
//! `bare ADDRESS DIRECTORY [FOLLOWER...]`. One blocking thread, one connection at a time. No index,
//! no offsets, no sync, no look at records. Followers are further `bare`s: they get each request,
//! its batches by `sendfile`, and answer before this one does.

use std::collections::HashMap;
use std::fs::File;
use std::io::{Read, Seek, Write};
use std::net::{TcpListener, TcpStream};
use std::ops::Range;
use std::os::fd::AsFd as _;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut};
use ottla_platform::socket;
use ottla_storage::batch::BatchView;

const PRODUCE: i16 = 0;
const FRAME_BYTES_MAX: usize = 8 << 20;
const PAGE: usize = 4096;

fn main() -> Result<()> {
    let argument = |index| {
        std::env::args()
            .nth(index)
            .context("bare ADDRESS DIRECTORY [FOLLOWER...]")
    };
    let directory = argument(2)?;
    let mut memory = vec![0; FRAME_BYTES_MAX + PAGE];
    let aligned = memory.as_ptr().align_offset(PAGE);
    for socket in TcpListener::bind(argument(1)?)?.incoming() {
        serve(&socket?, Path::new(&directory), &mut memory[aligned..])?;
    }
    Ok(())
}

/// Produce version 7 and Fetch version 4, for one topic.
fn serve(mut socket: &TcpStream, directory: &Path, buffer: &mut [u8]) -> Result<()> {
    socket.set_nodelay(true)?;
    let mut files = HashMap::new();
    let mut followers = Vec::new();
    let mut addresses = std::env::args().skip(3);
    let mut answer = Vec::new();
    let mut position = 0;
    while socket.read_exact(&mut buffer[..4]).is_ok() {
        let size = (&buffer[..]).get_u32() as usize;
        socket.read_exact(&mut buffer[4..4 + size])?;
        // At the first request: the followers may start later than this one.
        for address in addresses.by_ref() {
            let follower = TcpStream::connect(address)?;
            follower.set_nodelay(true)?;
            followers.push(follower);
        }
        let mut request = &buffer[4..4 + size];
        let mut unsent = &buffer[..4 + size];
        let api = request.get_i16();
        let _version = request.get_i16();
        let correlation = request.get_i32();
        // The null client id, and the fields up to the topic's name.
        request.advance(if api == PRODUCE { 14 } else { 23 });
        let length = request.get_u16().into();
        let topic = str::from_utf8(request.split_off(..length).context("a topic")?)?;
        let count = request.get_u32();
        answer.clear();
        answer.put_i32(0);
        answer.put_i32(correlation);
        answer.put_bytes(0, if api == PRODUCE { 0 } else { 4 });
        answer.put_slice(&[0, 0, 0, 1, 0, 0]);
        answer.put_u32(count);
        for _ in 0..count {
            let partition = request.get_i32();
            let file = files.entry(partition).or_insert_with(|| {
                let path = directory.join(format!("{topic}-{partition}"));
                File::options()
                    .read(true)
                    .append(true)
                    .create(true)
                    .open(path)
                    .ok()
            });
            let file = file.as_mut().context("open a partition's file")?;
            answer.put_i32(partition);
            if api == PRODUCE {
                let length = request.get_u32() as usize;
                let batch = request.split_off(..length).context("a batch")?;
                ensure!(BatchView::parse(batch)?.is_crc_valid(), "wrong CRC");
                file.write_all(batch)?;
                let head = &unsent[..unsent.len() - request.len() - length];
                for follower in &followers {
                    let end = file.stream_position()?;
                    send(follower, head, file, end - length as u64..end)?;
                }
                unsent = request;
                answer.put_bytes(0, 26);
            } else {
                let _offset = request.get_i64();
                let length = request.get_u32();
                answer.put_bytes(0, 22);
                answer.put_u32(length);
                let end = position + u64::from(length);
                send(socket, sized(&mut answer, length)?, file, position..end)?;
                position = end;
            }
        }
        if api == PRODUCE {
            answer.put_i32(0);
            for follower in &mut followers {
                follower.read_exact(&mut buffer[..answer.len()])?;
            }
            socket.write_all(sized(&mut answer, 0)?)?;
        }
    }
    Ok(())
}

/// Sends `head`, then a part of a file.
fn send(socket: &TcpStream, head: &[u8], file: &File, mut part: Range<u64>) -> Result<()> {
    socket::send(socket.as_fd(), &[std::io::IoSlice::new(head)], true)?;
    while !part.is_empty() {
        let left = usize::try_from(part.end - part.start)?;
        let sent = socket::send_file(socket.as_fd(), file.as_fd(), part.start, left)?;
        part.start += sent as u64;
        ensure!(sent > 0, "a fetch beyond the end");
    }
    Ok(())
}

/// Fills in the size of an answer that `more` bytes will follow.
fn sized(answer: &mut [u8], more: u32) -> Result<&[u8]> {
    let size = u32::try_from(answer.len() - 4)? + more;
    answer[..4].copy_from_slice(&size.to_be_bytes());
    Ok(answer)
}
