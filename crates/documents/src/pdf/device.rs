//! Interprets a page, and collects its glyphs instead of drawing them. Images are measured, but never decoded.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use hayro_interpret::{
    BlendMode, ClipPath, Context, Device, DrawMode, DrawProps, Image, ImageDrawProps, InterpreterCache,
    InterpreterSettings, InterpreterWarning, SoftMask, TransformExt as _,
    font::{Glyph, GlyphRun},
    hayro_cmap::BfString,
    hayro_syntax::{
        object::{self, Array, Dict, Stream},
        page::Page,
    },
    interpret_page,
    kurbo::{Affine, BezPath, Point, Rect, Vec2},
};

use super::decode;
use crate::layout::{self, Fragment, Fragments};

const UNITS_PER_EM: f64 = 1000.0;
const UNKNOWN: char = char::REPLACEMENT_CHARACTER;
/// The part of a page's height, at the top and at the bottom, that holds its header and footer.
const MARGIN: f64 = 0.08;
/// A page with less text than this may be a scan or a screenshot with a caption.
const LITTLE_TEXT_BYTES: usize = 200;
/// The part of such a page that images must cover to be reported.
const LARGE_IMAGES: f64 = 0.2;
/// The number of path segments from which such a page may have letters that are drawn as shapes.
const MANY_SEGMENTS: usize = 1000;

/// The reason why a page was not read completely.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Gap {
    Damaged,
    Pictures,
    UnknownGlyphs,
}

impl Gap {
    pub(super) fn description(self) -> &'static str {
        match self {
            Self::Damaged => "damaged content was not read",
            Self::Pictures => "there is little or no text, and pictures are not read",
            Self::UnknownGlyphs => "some text was not read, because its font does not identify its characters",
        }
    }
}

pub(super) struct Content {
    pub(super) fragments: Vec<Fragment>,
    /// The text of the header and the footer.
    pub(super) margins: String,
    pub(super) gaps: Vec<Gap>,
}

pub(super) fn interpret<'a>(page: &Page<'a>, number: usize, cache: &InterpreterCache<'a>) -> Content {
    let has_bad_font = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&has_bad_font);
    let warning_sink = Arc::new(move |warning: InterpreterWarning| {
        flag.fetch_or(matches!(warning, InterpreterWarning::UnsupportedFont), Ordering::Relaxed);
    });
    let settings = InterpreterSettings { warning_sink, ..InterpreterSettings::default() };
    let (width, height) = page.render_dimensions();
    let bounds = Rect::new(0.0, 0.0, width.into(), height.into());
    let mut context = Context::new(page.initial_transform(true).to_kurbo(), bounds, cache, page.xref(), settings);
    let mut device = TextDevice { fragments: Fragments::new(number), ..TextDevice::default() };
    interpret_page(page, &mut context, &mut device);

    let mut fragments = device.fragments.finish();
    let has_little_text = fragments.iter().map(|fragment| fragment.text.len()).sum::<usize>() < LITTLE_TEXT_BYTES;
    let has_pictures = device.image_area > LARGE_IMAGES * bounds.area()
        || (device.image_area > 0.0 && fragments.is_empty())
        || device.segments > MANY_SEGMENTS;
    let gaps = [
        (Gap::Damaged, is_damaged(page)),
        (Gap::Pictures, has_little_text && has_pictures),
        (Gap::UnknownGlyphs, has_bad_font.load(Ordering::Relaxed) || fragments.iter().any(has_unknown_word)),
    ];
    let body = MARGIN * bounds.height()..(1.0 - MARGIN) * bounds.height();
    fragments.iter_mut().for_each(|fragment| fragment.is_in_margin = !body.contains(&fragment.top));
    let margins = fragments.iter().filter(|fragment| fragment.is_in_margin);
    Content {
        margins: margins.flat_map(|fragment| [fragment.text.as_str(), "\n"]).collect(),
        gaps: gaps.into_iter().filter(|(_, applies)| *applies).map(|(gap, _)| gap).collect(),
        fragments,
    }
}

/// Returns whether a content stream is missing or cannot be decoded. The interpreter skips such streams silently.
fn is_damaged(page: &Page<'_>) -> bool {
    match page.raw().get::<Array<'_>>("Contents") {
        Some(streams) => {
            let readable = streams.filter_iter::<Stream<'_>>().filter(|stream| stream.decoded_data().is_ok());
            readable.count() < streams.raw_iter().count()
        }
        None => page.raw().contains_key("Contents") && page.page_stream().is_none(),
    }
}

/// Returns whether an unknown glyph is part of a word. One that stands alone is a bullet or an icon.
fn has_unknown_word(fragment: &Fragment) -> bool {
    fragment.text.split(' ').any(|word| word.contains(UNKNOWN) && word.chars().nth(1).is_some())
}

#[derive(Default)]
struct TextDevice {
    fragments: Fragments,
    /// The origin, the length and the first character code of the previous run.
    previous_run: Option<(Point, usize, u32)>,
    /// The number of open marked-content sequences.
    depth: usize,
    /// The depth of the sequence whose glyphs stand for other text, and that text until it has been added.
    actual_text: Option<(usize, String)>,
    image_area: f64,
    segments: usize,
}

impl TextDevice {
    fn add(&mut self, glyph: &Glyph<'_>, transform: Affine) {
        let [a, b, c, d, x, y] = transform.as_coeffs();
        let (along, up, origin) = (Vec2::new(a, b), Vec2::new(c, d), Vec2::new(x, y));
        let width = match glyph {
            Glyph::Outline(glyph) => glyph.advance_width(),
            Glyph::Type3(glyph) => glyph.advance_width(),
        };
        // A substituted glyph may be squeezed, but an advance that is too short would split words.
        let advance = f64::from(width.unwrap_or(0.0)) * along.hypot().max(up.hypot());
        let text = match &mut self.actual_text {
            Some((_, text)) => std::mem::take(text),
            None => unicode(glyph),
        };
        let direction = Vec2::from_angle(along.atan2());
        self.fragments.add(&layout::Glyph {
            text: &expand(text),
            x: direction.dot(origin),
            y: direction.cross(origin),
            advance,
            size: (up.hypot() * UNITS_PER_EM).max(advance),
            angle: along.atan2(),
        });
    }
}

fn unicode(glyph: &Glyph<'_>) -> String {
    match glyph.as_unicode() {
        Some(BfString::Char(character)) => character.into(),
        Some(BfString::String(text)) => text,
        None => UNKNOWN.into(),
    }
}

/// Replaces ligatures and typographic hyphens with the characters that the author typed, and marks meaningless codes.
fn expand(text: String) -> String {
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return text;
    }
    let replace = |character: char| match indicators::ligature(character) {
        Some(letters) => letters.to_owned(),
        None if character.is_whitespace() => " ".to_owned(),
        // A soft hyphen that has a glyph is visible.
        None if matches!(character, '\u{ad}' | '\u{2010}' | '\u{2011}' | '\u{2212}') => "-".to_owned(),
        None if matches!(character, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}') => String::new(),
        None if character.is_control() || matches!(character, '\u{e000}'..='\u{f8ff}') => UNKNOWN.into(),
        None => character.into(),
    };
    text.chars().map(replace).collect()
}

impl<'a> Device<'a> for TextDevice {
    fn draw_glyph_run(&mut self, run: &GlyphRun<'_, 'a>, props: DrawProps<'a>, _: &DrawMode) {
        let Some(first) = run.glyphs().first() else { return };
        let transform = props.transform * first.transform();
        let (origin, length, code) = (transform * Point::ZERO, run.glyphs().len(), first.char_code());
        // Outlined text and imitated bold text are drawn twice.
        let tolerance = 0.1 * UNITS_PER_EM * transform.determinant().abs().sqrt();
        let previous = self.previous_run.replace((origin, length, code));
        if previous.is_some_and(|it| it.0.distance(origin) < tolerance && (it.1, it.2) == (length, code)) {
            return;
        }
        for glyph in run.glyphs() {
            self.add(glyph, props.transform * glyph.transform());
        }
    }

    fn begin_marked_content(&mut self, _: &[u8], properties: Option<&Dict<'_>>) {
        self.depth += 1;
        let text = properties.and_then(|properties| properties.get::<object::String<'_>>("ActualText"));
        if let Some(text) = text.filter(|_| self.actual_text.is_none()) {
            // Here a soft hyphen marks a hyphen that only breaks the line.
            self.actual_text = Some((self.depth, decode(text.as_bytes()).replace('\u{ad}', "")));
        }
    }

    fn end_marked_content(&mut self) {
        let depth = self.depth;
        self.actual_text.take_if(|(start, _)| *start == depth);
        self.depth = depth.saturating_sub(1);
    }

    fn draw_image(&mut self, image: Image<'a, '_>, props: ImageDrawProps<'a>) {
        self.image_area += props.transform.determinant().abs() * f64::from(image.width()) * f64::from(image.height());
    }

    fn draw_path(&mut self, path: &BezPath, _: DrawProps<'a>, _: &DrawMode) {
        self.segments += path.elements().len();
    }

    fn push_clip_path(&mut self, _: &ClipPath) {}

    fn pop_clip(&mut self) {}

    fn push_transparency_group(&mut self, _: f32, _: Option<SoftMask<'a>>, _: BlendMode, _: bool, _: bool) {}

    fn pop_transparency_group(&mut self) {}
}
