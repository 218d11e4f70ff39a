//! Reuses the contexts of zstd. For a small batch, a new one costs more than decompressing does.

use std::io::{self, Read};

use parking_lot::Mutex;
use zstd::stream::raw::{Decoder, InBuffer, Operation, OutBuffer, WriteBuf};

const MAX_UNUSED: usize = 4;
/// A context keeps its window. This is the one of the default level.
const MAX_KEPT_WINDOW_BYTES: usize = 2 << 20;

static UNUSED: Mutex<Vec<Decoder<'static>>> = Mutex::new(Vec::new());

/// Has a context until it is dropped.
struct Lent(Option<Decoder<'static>>);

pub(super) fn reader(frames: &[u8], window_bytes: usize) -> io::Result<Box<dyn Read + '_>> {
    if window_bytes > MAX_KEPT_WINDOW_BYTES {
        return Ok(Box::new(zstd::stream::read::Decoder::with_buffer(frames)?));
    }
    let unused = UNUSED.lock().pop();
    let mut decoder = unused.map_or_else(Decoder::new, Ok)?;
    decoder.reinit()?;
    Ok(Box::new(zstd::stream::zio::Reader::new(frames, Lent(Some(decoder)))))
}

impl Lent {
    fn decoder(&mut self) -> &mut Decoder<'static> {
        self.0.as_mut().expect("only the drop takes it")
    }
}

impl Operation for Lent {
    fn run<C: WriteBuf + ?Sized>(
        &mut self,
        input: &mut InBuffer<'_>,
        output: &mut OutBuffer<'_, C>,
    ) -> io::Result<usize> {
        self.decoder().run(input, output)
    }

    fn reinit(&mut self) -> io::Result<()> {
        self.decoder().reinit()
    }

    fn finish<C: WriteBuf + ?Sized>(
        &mut self,
        output: &mut OutBuffer<'_, C>,
        is_whole: bool,
    ) -> io::Result<usize> {
        self.decoder().finish(output, is_whole)
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        let mut unused = UNUSED.lock();
        if unused.len() < MAX_UNUSED {
            unused.extend(self.0.take());
        }
    }
}

#[test]
fn a_reused_context_continues_no_earlier_frame() {
    let [secret, other] = [b"secret", b"public"].map(|text| zstd::encode_all(&text[..], 3).unwrap());
    let read = |frames| io::read_to_string(reader(frames, 0).unwrap()).ok();
    reader(&secret, 0).unwrap().read_exact(&mut [0]).unwrap();
    assert_eq!(
        [&other[..], &secret[..10], &secret[10..], &other[..]].map(read),
        [Some("public".into()), None, None, Some("public".into())]
    );
}
