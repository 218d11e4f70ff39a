//! Reads the input in batches. A bad line fails only after all lines before it are sent.

use std::io::{BufRead, BufReader, Read};

use super::parse::Parsed;

/// Brokers take requests of 100 MiB by default, and JSON can be several times as long as its record.
pub(super) const MAX_LINE_BYTES: u64 = 512 << 20;
pub(super) const BUFFER_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct BadLine {
    pub(super) number: i64,
    pub(super) reason: String,
}

pub(super) struct Lines<R, P> {
    input: BufReader<R>,
    /// Gets the number of a line, and the line without its line feed. It may skip the line.
    parse: P,
    number: i64,
    /// The line that didn't fit into the last batch.
    next: Option<Result<Parsed, BadLine>>,
}

impl<R: Read, P: FnMut(i64, Vec<u8>) -> Result<Option<Parsed>, String>> Lines<R, P> {
    pub(super) fn new(input: BufReader<R>, parse: P) -> Self {
        Self { input, parse, number: 0, next: None }
    }

    /// Reads until the next line would have to be waited for, or the batch is full. It is empty at the end.
    pub(super) fn next_batch(&mut self, max_bytes: usize) -> Result<Vec<Parsed>, BadLine> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.is_empty() || self.input.buffer().contains(&b'\n') {
            let Some(line) = self.next.take().map(|line| line.map(Some)).or_else(|| self.read()) else {
                break;
            };
            let Some(line) = line.transpose() else { continue };
            bytes += line.as_ref().map_or(0, |(record, _)| record.size());
            if !batch.is_empty() && (line.is_err() || bytes > max_bytes) {
                self.next = Some(line);
                break;
            }
            batch.push(line?);
        }
        Ok(batch)
    }

    /// `None` at the end of the input.
    fn read(&mut self) -> Option<Result<Option<Parsed>, BadLine>> {
        self.number += 1;
        let mut line = Vec::new();
        let parsed = match self.input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line) {
            Ok(0) => return None,
            Ok(length) if length as u64 == MAX_LINE_BYTES => Err("it is too long for a record".to_owned()),
            Ok(_) => {
                line.pop_if(|last| *last == b'\n');
                (self.parse)(self.number, line)
            }
            Err(error) => Err(format!("can't read standard input: {error}")),
        };
        Some(parsed.map_err(|reason| BadLine { number: self.number, reason }))
    }
}
