//! Replaces the folder of a journal on systems without an agent, where no store can be opened.

use std::io;
use std::ops::Range;
use std::path::Path;

use super::journal::Files;

#[derive(Debug)]
pub(super) enum Folder {}

impl Folder {
    pub(super) fn lock(_: &Path) -> io::Result<Option<Self>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl Files for Folder {
    fn list(&self) -> io::Result<Vec<u64>> {
        match *self {}
    }

    fn read(&self, _: u64) -> io::Result<Vec<u8>> {
        match *self {}
    }

    fn read_at(&self, _: u64, _: Range<u64>) -> io::Result<Vec<u8>> {
        match *self {}
    }

    fn begin(&mut self, _: u64) -> io::Result<()> {
        match *self {}
    }

    fn append(&mut self, _: u64, _: u64, _: &[u8]) -> io::Result<()> {
        match *self {}
    }

    fn publish(&mut self, _: u64) -> io::Result<()> {
        match *self {}
    }

    fn sync(&mut self, _: u64) -> io::Result<()> {
        match *self {}
    }

    fn truncate(&mut self, _: u64, _: u64) -> io::Result<()> {
        match *self {}
    }

    fn abandon(&mut self) -> io::Result<()> {
        match *self {}
    }

    fn remove(&mut self, _: u64) -> io::Result<()> {
        match *self {}
    }
}
