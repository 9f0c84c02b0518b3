//! Opens documents for [`scanner::document`].

use documents::{Document, Error};
use indicators::Limits;
use rules::Opened;
use scanner::document::File;

pub(crate) fn serve_read((file, limits): (File, Limits)) -> Result<Document, Error> {
    documents::read(&file.name, &file.bytes, limits)
}

pub(crate) fn serve_open_list((file, ()): (File, ())) -> Result<Option<Opened>, Error> {
    documents::open_list(&file.name, &file.bytes)
}
