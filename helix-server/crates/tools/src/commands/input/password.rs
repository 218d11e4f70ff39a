//! Asks for passwords without showing them.

use std::io::{self, BufRead, IsTerminal, Read, StdinLock, Write};

use helix_platform::text_file;
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, SpecialCodes, Termios, tcgetattr, tcsetattr,
};

/// Reads the new password of a user: the first line of standard input. On a terminal it has to be typed
/// twice, because nobody sees it.
///
/// # Errors
/// If standard input can't be read, or the user gives up.
pub fn ask_new(user: &str) -> io::Result<String> {
    let input = io::stdin().lock();
    if !input.is_terminal() {
        return text_file::read_exact_line(input);
    }
    let mut terminal = SilentTerminal::new(input)?;
    let password = terminal.ask(&format!("Password of {user}: "))?;
    if !password.is_empty() && terminal.ask("The same again: ")? != password {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "the two passwords differ"));
    }
    Ok(password)
}

/// A terminal that shows nothing of what is typed until this is dropped. It passes on each key, Ctrl-C
/// included: as a signal, Ctrl-C would end the program and leave the terminal silent.
struct SilentTerminal {
    input: StdinLock<'static>,
    before: Termios,
}

impl SilentTerminal {
    fn new(input: StdinLock<'static>) -> io::Result<Self> {
        let before = tcgetattr(&input)?;
        let mut silent = before.clone();
        silent.local_modes -= LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG;
        silent.special_codes[SpecialCodeIndex::VMIN] = 1;
        silent.special_codes[SpecialCodeIndex::VTIME] = 0;
        tcsetattr(&input, OptionalActions::Flush, &silent)?;
        Ok(Self { input, before })
    }

    fn ask(&mut self, question: &str) -> io::Result<String> {
        write!(io::stderr(), "{question}")?;
        let typed = read_typed(&mut self.input, &self.before.special_codes);
        writeln!(io::stderr())?;
        typed
    }
}

impl Drop for SilentTerminal {
    fn drop(&mut self) {
        // If it fails, the terminal is gone.
        let _restored = tcsetattr(&self.input, OptionalActions::Flush, &self.before);
    }
}

/// Reads a line key by key. `keys` has those of this terminal with a meaning.
fn read_typed(input: &mut impl BufRead, keys: &SpecialCodes) -> io::Result<String> {
    const BACKSPACE: [u8; 2] = [0x08, 0x7F];
    let is = |key, index| key == keys[index];
    let mut typed = Vec::new();
    for key in input.bytes() {
        match key? {
            b'\r' | b'\n' => break,
            key if is(key, SpecialCodeIndex::VINTR) => return Err(io::Error::other("interrupted")),
            key if is(key, SpecialCodeIndex::VEOF) => break,
            key if is(key, SpecialCodeIndex::VKILL) => typed.clear(),
            key if is(key, SpecialCodeIndex::VERASE) || BACKSPACE.contains(&key) => {
                let is_inside_character = |byte: u8| byte & 0xC0 == 0x80;
                while typed.pop().is_some_and(is_inside_character) {}
            }
            key if key.is_ascii_control() => {}
            key => typed.push(key),
        }
    }
    String::from_utf8(typed).map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "it isn't UTF-8"))
}
