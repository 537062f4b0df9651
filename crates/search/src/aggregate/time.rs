//! Dates in UTC, and the patterns of C's `strftime` and `strptime` in English.

pub(super) const DAY_SECONDS: i64 = 86_400;

/// The most bytes that [`Time::write`] makes from one byte of a pattern.
pub(super) const GROWTH_MAX: usize = 16;

/// The latest time, in about three million years.
const SECONDS_MAX: f64 = 1e14;

const DAYS: [&str; 7] = [
    "Sunday",
    "Monday",
    "Tuesday",
    "Wednesday",
    "Thursday",
    "Friday",
    "Saturday",
];
const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

#[derive(Clone, Copy, Debug)]
pub(super) struct Time {
    /// Since 1970.
    pub(super) seconds: i64,
    pub(super) year: i64,
    /// From 1.
    pub(super) month: i64,
    /// From 1.
    pub(super) day: i64,
}

impl Time {
    pub(super) fn at(seconds: f64) -> Option<Time> {
        (seconds.abs() <= SECONDS_MAX).then(|| Time::new(seconds as i64))
    }

    fn new(seconds: i64) -> Time {
        let days = seconds.div_euclid(DAY_SECONDS);
        // Four centuries have 146,097 days, so the estimate is at most one year off.
        let estimate = 1970 + (days * 400).div_euclid(146_097);
        let has_begun = |year, month| i64::from(days_before(year, month) <= days);
        let year = estimate - 1 + has_begun(estimate, 1) + has_begun(estimate + 1, 1);
        let month = (1..=12).map(|month| has_begun(year, month)).sum();
        let day = days - days_before(year, month) + 1;
        Time {
            seconds,
            year,
            month,
            day,
        }
    }

    pub(super) fn start_of_month(self) -> i64 {
        days_before(self.year, self.month) * DAY_SECONDS
    }

    /// Sunday is 0.
    pub(super) fn day_of_week(self) -> i64 {
        (self.seconds.div_euclid(DAY_SECONDS) + 4).rem_euclid(7)
    }

    /// The first of January is 0.
    pub(super) fn day_of_year(self) -> i64 {
        self.seconds.div_euclid(DAY_SECONDS) - days_before(self.year, 1)
    }

    /// Prints like `strftime`. An unknown conversion stays as it is.
    pub(super) fn write(self, mut pattern: &[u8], out: &mut Vec<u8>) {
        while let [byte, rest @ ..] = pattern {
            pattern = match (byte, rest) {
                (b'%', [letter, rest @ ..]) => {
                    match (shorthand(*letter), self.convert(*letter)) {
                        (Some(longer), _) => self.write(longer, out),
                        (_, Some(text)) => out.extend_from_slice(text.as_bytes()),
                        _ => out.extend_from_slice(&pattern[..2]),
                    }
                    rest
                }
                _ => {
                    out.push(*byte);
                    rest
                }
            };
        }
    }

    fn convert(self, letter: u8) -> Option<String> {
        let (in_day, weekday) = (self.seconds.rem_euclid(DAY_SECONDS), self.day_of_week());
        let (hour, since_monday) = (in_day / 3_600, (weekday + 6) % 7);
        // A week of ISO 8601 belongs to the year of its Thursday.
        let thursday = || Time::new(self.seconds + (3 - since_monday) * DAY_SECONDS);
        let two = |number: i64| format!("{number:02}");
        Some(match letter {
            b'a' => DAYS[weekday as usize][..3].into(),
            b'A' => DAYS[weekday as usize].into(),
            b'b' | b'h' => MONTHS[self.month as usize - 1][..3].into(),
            b'B' => MONTHS[self.month as usize - 1].into(),
            b'C' => two(self.year.div_euclid(100)),
            b'd' => two(self.day),
            b'e' => format!("{:2}", self.day),
            b'g' => two(thursday().year.rem_euclid(100)),
            b'G' => thursday().year.to_string(),
            b'H' => two(hour),
            b'I' => two((hour + 11) % 12 + 1),
            b'j' => format!("{:03}", self.day_of_year() + 1),
            b'k' => format!("{hour:2}"),
            b'l' => format!("{:2}", (hour + 11) % 12 + 1),
            b'm' => two(self.month),
            b'M' => two(in_day / 60 % 60),
            b'p' => if hour < 12 { "AM" } else { "PM" }.into(),
            b's' => self.seconds.to_string(),
            b'S' => two(in_day % 60),
            b'u' => (since_monday + 1).to_string(),
            b'U' => two((self.day_of_year() + 7 - weekday) / 7),
            b'V' => two(thursday().day_of_year() / 7 + 1),
            b'w' => weekday.to_string(),
            b'W' => two((self.day_of_year() + 7 - since_monday) / 7),
            b'y' => two(self.year.rem_euclid(100)),
            b'Y' => self.year.to_string(),
            b'z' => "+0000".into(),
            b'Z' => "GMT".into(),
            b'%' => "%".into(),
            _ => return None,
        })
    }
}

/// Returns the days from 1970 to the start of a month.
fn days_before(year: i64, month: i64) -> i64 {
    const IN_YEAR: [i64; 12] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334];
    let leap_days = |year: i64| year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    let passed = leap_days(year - i64::from(month <= 2)) - leap_days(1969);
    (year - 1970) * 365 + passed + IN_YEAR[month as usize - 1]
}

/// Returns the pattern that a conversion stands for. It has no shorthands itself.
fn shorthand(letter: u8) -> Option<&'static [u8]> {
    Some(match letter {
        b'c' => b"%a %b %e %H:%M:%S %Y",
        b'D' | b'x' => b"%m/%d/%y",
        b'F' => b"%Y-%m-%d",
        b'n' => b"\n",
        b'r' => b"%I:%M:%S %p",
        b'R' => b"%H:%M",
        b't' => b"\t",
        b'T' | b'X' => b"%H:%M:%S",
        _ => return None,
    })
}

/// Returns the seconds since 1970 that the start of a text names, like `strptime`.
pub(super) fn parse(text: &[u8], pattern: &[u8]) -> Option<i64> {
    let mut reader = Reader {
        rest: text,
        year: 1900,
        month: 1,
        day: 1,
        hour: 0,
        seconds: 0,
        is_afternoon: false,
    };
    reader.read(pattern)?;
    let days = days_before(reader.year, reader.month) + reader.day - 1;
    let hour = reader.hour + 12 * i64::from(reader.is_afternoon && reader.hour < 12);
    Some(days * DAY_SECONDS + hour * 3_600 + reader.seconds)
}

struct Reader<'a> {
    rest: &'a [u8],
    year: i64,
    month: i64,
    day: i64,
    hour: i64,
    /// The sum of the minutes, the seconds and the zone's offset.
    seconds: i64,
    is_afternoon: bool,
}

impl Reader<'_> {
    fn read(&mut self, mut pattern: &[u8]) -> Option<()> {
        while let [byte, rest @ ..] = pattern {
            pattern = rest;
            match (byte, rest) {
                (b'%', [letter, rest @ ..]) => {
                    pattern = rest;
                    match shorthand(*letter) {
                        Some(longer) => self.read(longer)?,
                        None => self.convert(*letter)?,
                    }
                }
                _ if byte.is_ascii_whitespace() => self.rest = self.rest.trim_ascii_start(),
                _ => self.rest = self.rest.strip_prefix(&[*byte])?,
            }
        }
        Some(())
    }

    fn convert(&mut self, letter: u8) -> Option<()> {
        match letter {
            b'a' | b'A' => _ = self.name(&DAYS)?,
            b'b' | b'B' | b'h' => self.month = self.name(&MONTHS)? + 1,
            b'd' | b'e' => self.day = self.number(1, 31)?,
            b'H' | b'k' => self.hour = self.number(0, 23)?,
            b'I' | b'l' => self.hour = self.number(1, 12)? % 12,
            b'j' => (self.month, self.day) = (1, self.number(1, 366)?),
            b'm' => self.month = self.number(1, 12)?,
            b'M' => self.seconds += 60 * self.number(0, 59)?,
            b'p' => self.is_afternoon = self.name(&["AM", "PM"])? == 1,
            b's' => (self.year, self.seconds) = (1970, self.number(0, SECONDS_MAX as i64)?),
            b'S' => self.seconds += self.number(0, 61)?,
            b'y' => self.year = 1969 + (self.number(0, 99)? + 31) % 100,
            b'Y' => self.year = self.number(0, 9_999)?,
            b'z' => self.seconds -= self.zone()?,
            b'Z' => _ = self.name(&["GMT", "UTC"])?,
            b'%' => self.rest = self.rest.strip_prefix(b"%")?,
            _ => return None,
        }
        Some(())
    }

    /// Reads `Z`, `+hhmm` or `+hh:mm`, and returns the seconds ahead of UTC.
    fn zone(&mut self) -> Option<i64> {
        let sign = self.name(&["-", "Z", "+"])? - 1;
        if sign == 0 {
            return Some(0);
        }
        let hours = self.number(0, 23)?;
        self.rest = self.rest.strip_prefix(b":").unwrap_or(self.rest);
        Some(sign * (hours * 3_600 + self.number(0, 59)? * 60))
    }

    /// Reads at most as many digits as `max` has.
    fn number(&mut self, min: i64, max: i64) -> Option<i64> {
        let text = self.rest.trim_ascii_start();
        let digits = text
            .iter()
            .take(max.ilog10() as usize + 1)
            .take_while(|it| it.is_ascii_digit());
        let (number, length) = digits.fold((0, 0), |(number, length), digit| {
            (number * 10 + i64::from(digit - b'0'), length + 1)
        });
        self.rest = &text[length..];
        (length > 0 && (min..=max).contains(&number)).then_some(number)
    }

    /// Reads one of the names or its first three letters, and returns its position.
    fn name(&mut self, names: &[&str]) -> Option<i64> {
        for (position, name) in (0..).zip(names) {
            for form in [*name, name.get(..3).unwrap_or(name)] {
                if let Some((start, rest)) = self.rest.split_at_checked(form.len())
                    && start.eq_ignore_ascii_case(form.as_bytes())
                {
                    self.rest = rest;
                    return Some(position);
                }
            }
        }
        None
    }
}
