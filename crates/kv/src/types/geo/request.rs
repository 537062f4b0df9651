//! The arguments of the GEOSEARCH and GEORADIUS families.

use std::borrow::Cow;

use super::area::{Area, Shape};
use super::polygon::Polygon;
use super::position::Position;
use crate::data::ZSetValue;
use crate::syntax::{errors, parse_double, parse_integer};
use crate::work::{meter, steps};

/// The syntax of a search command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Form {
    /// GEORADIUS, and whether it may store.
    Radius(bool),
    /// GEORADIUSBYMEMBER, and whether it may store.
    RadiusByMember(bool),
    Search,
    SearchStore,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Order {
    Ascending,
    Descending,
}

/// The options for a search's result.
#[derive(Debug)]
pub(super) struct Request<'a> {
    /// `None` if there is no such key, or if the arguments name no place or no shape.
    pub(super) area: Option<Area>,
    /// The length of the client's unit in metres.
    pub(super) unit: f64,
    pub(super) with_distance: bool,
    pub(super) with_hash: bool,
    pub(super) with_position: bool,
    pub(super) order: Option<Order>,
    /// The number of members to reply.
    pub(super) count: Option<usize>,
    /// Any members do, not only the nearest.
    pub(super) is_any: bool,
    pub(super) store_key: Option<&'a [u8]>,
    pub(super) stores_distances: bool,
    pub(super) feature_level: u32,
}

/// The place and the shape of an area, as far as they are known.
#[derive(Default)]
struct Parts {
    /// The inner `None` is a member of a key that is not there.
    center: Option<Option<Position>>,
    is_by_member: bool,
    shape: Option<Shape>,
    /// The feature level allows BYPOLYGON.
    has_polygons: bool,
}

type Error = Cow<'static, str>;

impl<'a> Request<'a> {
    /// Reads the arguments of a command, its name first. `zset` is the value to search.
    pub(super) fn parse(
        form: Form,
        args: &[&'a [u8]],
        zset: Option<&ZSetValue>,
        level: u32,
    ) -> Result<Request<'a>, Error> {
        let mut request = Request {
            area: None,
            unit: 1.0,
            with_distance: false,
            with_hash: false,
            with_position: false,
            order: None,
            count: None,
            is_any: false,
            store_key: None,
            stores_distances: false,
            feature_level: level,
        };
        let mut parts = Parts {
            has_polygons: level >= levels::NEWER_OPTIONS,
            ..Parts::default()
        };
        let options = match form {
            Form::Radius(_) => {
                parts.center = Some(Some(parse_position(args[2], args[3])?));
                parts.shape = Some(request.parse_circle(args[4], args[5])?);
                &args[6..]
            }
            Form::RadiusByMember(_) => {
                if let Some(zset) = zset {
                    parts.center = Some(Some(position_of(zset, args[2])?));
                    parts.shape = Some(request.parse_circle(args[3], args[4])?);
                }
                &args[5..]
            }
            Form::Search => &args[2..],
            Form::SearchStore => {
                request.store_key = Some(args[1]);
                &args[3..]
            }
        };
        let mut options = options;
        while let [name, rest @ ..] = options {
            options = request.parse_option(form, name, rest, zset, &mut parts)?;
        }
        request.check(form, args[0], &parts)?;
        if let (Some(Some(center)), Some(shape)) = (parts.center, parts.shape) {
            request.area = Some(Area::new(center, shape));
        }
        Ok(request)
    }

    /// Parses one option and returns the remaining arguments.
    fn parse_option<'b>(
        &mut self,
        form: Form,
        name: &[u8],
        rest: &'b [&'a [u8]],
        zset: Option<&ZSetValue>,
        parts: &mut Parts,
    ) -> Result<&'b [&'a [u8]], Error> {
        let is_search = matches!(form, Form::Search | Form::SearchStore);
        let may_store = matches!(form, Form::Radius(true) | Form::RadiusByMember(true));
        let is_polygon = matches!(parts.shape, Some(Shape::Polygon(_)));
        let is_at_member = parts.center.is_some() && parts.is_by_member;
        let is_at_position = parts.center.is_some() && !parts.is_by_member;
        match (name.to_ascii_lowercase().as_slice(), rest) {
            (b"frommember" | b"fromlonlat" | b"byradius" | b"bybox", _) if is_polygon => {
                return Err(errors::SYNTAX.into());
            }
            (b"bypolygon", [count, rest @ ..])
                if is_search
                    && parts.has_polygons
                    && !rest.is_empty()
                    && (is_polygon || (parts.center.is_none() && parts.shape.is_none())) =>
            {
                return parts.parse_polygon(count, rest);
            }
            (b"withdist", _) => self.with_distance = true,
            (b"withhash", _) => self.with_hash = true,
            (b"withcoord", _) => self.with_position = true,
            (b"any", _) => self.is_any = true,
            (b"asc", _) => self.order = Some(Order::Ascending),
            (b"desc", _) => self.order = Some(Order::Descending),
            (b"count", [count, rest @ ..]) => {
                let count = parse_integer(count).ok_or(errors::NOT_AN_INTEGER)?;
                let count = usize::try_from(count).ok().filter(|count| *count > 0);
                self.count = Some(count.ok_or("ERR COUNT must be > 0")?);
                return Ok(rest);
            }
            (name @ (b"store" | b"storedist"), [key, rest @ ..]) if may_store => {
                self.store_key = Some(key);
                self.stores_distances = name == b"storedist";
                return Ok(rest);
            }
            (b"storedist", _) if form == Form::SearchStore => self.stores_distances = true,
            (b"frommember", [member, rest @ ..]) if is_search && !is_at_position => {
                let center = zset.map(|zset| position_of(zset, member)).transpose()?;
                (parts.center, parts.is_by_member) = (Some(center), true);
                return Ok(rest);
            }
            (b"fromlonlat", [longitude, latitude, rest @ ..]) if is_search && !is_at_member => {
                parts.center = Some(Some(parse_position(longitude, latitude)?));
                return Ok(rest);
            }
            (b"byradius", [radius, unit, rest @ ..])
                if is_search && !matches!(parts.shape, Some(Shape::Rectangle { .. })) =>
            {
                parts.shape = Some(self.parse_circle(radius, unit)?);
                return Ok(rest);
            }
            (b"bybox", [width, height, unit, rest @ ..])
                if is_search && !matches!(parts.shape, Some(Shape::Circle { .. })) =>
            {
                parts.shape = Some(self.parse_rectangle(width, height, unit)?);
                return Ok(rest);
            }
            _ => return Err(errors::SYNTAX.into()),
        }
        Ok(rest)
    }

    /// Checks the combination of options. `name` is the command's name as the client wrote it.
    fn check(&self, form: Form, name: &[u8], parts: &Parts) -> Result<(), Error> {
        let name = String::from_utf8_lossy(name);
        let is_search = matches!(form, Form::Search | Form::SearchStore);
        if self.store_key.is_some() && (self.with_distance || self.with_hash || self.with_position)
        {
            let command = match form {
                Form::SearchStore => "GEOSEARCHSTORE",
                _ => "STORE option in GEORADIUS",
            };
            let error = "is not compatible with WITHDIST, WITHHASH and WITHCOORD options";
            return Err(format!("ERR {command} {error}").into());
        }
        if is_search && parts.center.is_none() {
            let error = "ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for";
            return Err(format!("{error} {name}").into());
        }
        if is_search && parts.shape.is_none() {
            let error = "ERR exactly one of BYRADIUS and BYBOX can be specified for";
            return Err(format!("{error} {name}").into());
        }
        if self.is_any && self.count.is_none() {
            return Err("ERR the ANY argument requires COUNT argument".into());
        }
        Ok(())
    }

    fn parse_circle(&mut self, radius: &[u8], unit: &[u8]) -> Result<Shape, Error> {
        let radius = parse_double(radius).ok_or("ERR need numeric radius")?;
        if radius < 0.0 {
            return Err("ERR radius cannot be negative".into());
        }
        self.unit = parse_unit(unit)?;
        Ok(Shape::Circle {
            radius: radius * self.unit,
        })
    }

    fn parse_rectangle(
        &mut self,
        width: &[u8],
        height: &[u8],
        unit: &[u8],
    ) -> Result<Shape, Error> {
        let width = parse_double(width).ok_or("ERR need numeric width")?;
        let height = parse_double(height).ok_or("ERR need numeric height")?;
        if width < 0.0 || height < 0.0 {
            return Err("ERR height or width cannot be negative".into());
        }
        self.unit = parse_unit(unit)?;
        Ok(Shape::Rectangle {
            width: width * self.unit,
            height: height * self.unit,
        })
    }
}

impl Parts {
    /// Parses the vertices of BYPOLYGON, and returns the remaining arguments.
    fn parse_polygon<'a, 'b>(
        &mut self,
        count: &[u8],
        rest: &'b [&'a [u8]],
    ) -> Result<&'b [&'a [u8]], Error> {
        let count = parse_integer(count).ok_or("ERR invalid number of vertices")?;
        let count = usize::try_from(count).ok();
        let count = count.filter(|count| (3..=rest.len() / 2).contains(count));
        let count = count.ok_or("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices")?;
        meter::charge(count * steps::LOOKUP as usize);
        let (words, rest) = rest.split_at(2 * count);
        let pairs = words.as_chunks::<2>().0.iter();
        let vertices = pairs.map(|[longitude, latitude]| parse_position(longitude, latitude));
        let polygon = Polygon(vertices.collect::<Result<_, _>>()?);
        self.center = Some(Some(polygon.center()));
        self.shape = Some(Shape::Polygon(polygon));
        Ok(rest)
    }
}

/// Returns the feature level that the options of a GEOSEARCHSTORE need.
pub(super) fn search_store_level(args: &[&[u8]]) -> u32 {
    let mut options = &args[3..];
    while let [name, rest @ ..] = options {
        if name.eq_ignore_ascii_case(b"bypolygon") {
            return levels::NEWER_OPTIONS;
        }
        // A member may have any name.
        let skipped = usize::from(name.eq_ignore_ascii_case(b"frommember"));
        options = rest.get(skipped..).unwrap_or_default();
    }
    1
}

/// Reads a longitude and a latitude.
pub(super) fn parse_position(longitude: &[u8], latitude: &[u8]) -> Result<Position, Error> {
    let position = Position {
        longitude: parse_double(longitude).ok_or(errors::NOT_A_FLOAT)?,
        latitude: parse_double(latitude).ok_or(errors::NOT_A_FLOAT)?,
    };
    if !position.is_valid() {
        let Position {
            longitude,
            latitude,
        } = position;
        let error = "ERR invalid longitude,latitude pair";
        return Err(format!("{error} {longitude:.6},{latitude:.6}").into());
    }
    Ok(position)
}

/// The length of a unit in metres.
pub(super) fn parse_unit(name: &[u8]) -> Result<f64, Error> {
    match name.to_ascii_lowercase().as_slice() {
        b"m" => Ok(1.0),
        b"km" => Ok(1_000.0),
        b"ft" => Ok(0.3048),
        b"mi" => Ok(1_609.34),
        _ => Err("ERR unsupported unit provided. please use M, KM, FT, MI".into()),
    }
}

fn position_of(zset: &ZSetValue, member: &[u8]) -> Result<Position, Error> {
    let score = zset.score(member);
    let score = score.ok_or("ERR could not decode requested zset member")?;
    Ok(Position::of_score(score))
}
