//! The operators and functions of APPLY.

use resp::Protocol;

use super::{Table, words};

/// Returns the value for the first hash, or the error.
fn value_of(expression: &str) -> String {
    let mut request = words("* LIMIT 0 1 LOAD 3 t n z APPLY _ AS r");
    request[10] = expression.into();
    let reply = Table::of_hashes().reply(&request, Protocol::Resp2);
    let value = reply.strip_prefix("[:4 [t Hello World n 1 r ");
    value
        .and_then(|it| it.strip_suffix("]]"))
        .unwrap_or(&reply)
        .into()
}

fn check(cases: &str) {
    for line in cases.lines() {
        let (expression, expected) = line.trim().split_once(" -> ").unwrap();
        assert_eq!(value_of(expression), expected, "{expression}");
    }
}

#[test]
fn arithmetic_has_the_usual_precedence() {
    check(
        r#"1+2*3 -> 7
        (2 - @n)/2 -> 0.5
        8-2+1 -> 7
        8/2/2 -> 2
        2*3^2 -> 18
        2^3^2 -> 512
        -@n*-3 -> 3
        -7%3 -> -1
        7.5%2 -> 1.5
        "3"+.5e1 -> 8
        @t+1 -> -Could not convert value to a number
        log2(8)+exp(0)+ceil(1.2)+floor(1.2)+ABS(-1)+sqrt(4) -> 10
        abs("x") -> nan"#,
    );
}

#[test]
fn numbers_print_with_twelve_digits_unless_they_are_whole() {
    check(
        "1/3 -> 0.333333333333
        0.1+0.2 -> 0.3
        637387878524969984*10 -> 6373878785249699840
        1e20 -> 1e+20
        1234567890123.5 -> 1.23456789012e+12
        100000000000.25 -> 100000000000
        0.0001 -> 0.0001
        0.00001 -> 1e-05
        -0 -> 0
        log(0) -> -inf
        1/0 -> inf
        0/0 -> nan",
    );
}

#[test]
fn comparisons_and_logic_give_one_or_zero() {
    check(
        r#"1<2==1 -> 1
        2>=2 && 2<=2 && !(2>2) && 1!=2 -> 1
        1||0&&0 -> 1
        0 && @z -> 0
        "a"<"b" -> 1
        "10"<9 -> 0
        "a"==0 -> 0
        "a"!=0 -> 1
        "a"<1 -> -Error converting string 'a' to number
        0/0==0/0 -> 0
        NULL==NULL && NULL<1 -> 1
        (!"") + (!"0") -> 1
        !1==2 && 1 -> 1
        exists(@n) + exists(@z) -> 1
        case(exists(@z), @z, "none") -> none
        upper(@z) -> -Could not find the value for a parameter name, consider using EXISTS if applicable for z"#,
    );
}

#[test]
fn string_functions_work_on_bytes() {
    check(
        r#"upper(@t) -> HELLO WORLD
        lower('A\'B') -> a'b
        lower(1) -> nil
        strlen("é") -> 2
        strlen(1) -> -Invalid type for argument 0 in function 'strlen'. Expected a string
        substr(@t,1,3) -> ell
        substr(@t,-3,-1) -> rl
        substr(@t,-1e99,1e99) -> Hello World
        format("%s-%s %s%%",@t,1.5,NULL) -> Hello World-1.5 (null)%
        format("%s") -> -Not enough arguments for format
        format("%d",1) -> -Unknown format specifier passed
        split("a, b,,c") -> [a b c]
        split("_a;b_",";","_") -> [a b]
        startswith(@t,"He") -> 1
        contains("aaa","aa") -> 2
        contains("abc","") -> 4
        to_number("1.5")+strlen(to_str(1.25)) -> 5.5
        geodistance("1,2","3,4") -> 314371.93
        geodistance(1,2,"3,4") -> 314371.93
        geodistance("x",3,4) -> -Invalid geo string"#,
    );
}

#[test]
fn times_are_in_utc() {
    check(
        r#"timefmt(1700000000) -> 2023-11-14T22:13:20Z
        timefmt(-1) -> 1969-12-31T23:59:59Z
        timefmt(1709164800, "%F %j") -> 2024-02-29 060
        timefmt(1609459200, "%G-%V %U %W") -> 2020-53 00 00
        timefmt(1700000000, "%A %B|%c|%D %r %u %z %Q") -> Tuesday November|Tue Nov 14 22:13:20 2023|11/14/23 10:13:20 PM 2 +0000 %Q
        timefmt(1e99) -> nil
        parsetime("2023-11-14T23:13:20+01:00", "%FT%T%z") -> 1700000000
        parsetime("14 nov 23 10:13:20 PM", "%d %b %y %r") -> 1700000000
        parsetime("2023-13", "%Y-%m") -> nil
        format("%s %s %s %s", minute(1700000000), hour(1700000000), day(1700000000), month(1700000000)) -> 1699999980 1699999200 1699920000 1698796800
        format("%s %s %s", dayofweek(1700000000), dayofmonth(1700000000), dayofyear(1700000000)) -> 2 14 317
        year(1700000000) * 100 + monthofyear(1700000000) -> 202310
        day(-1) -> nil"#,
    );
}

#[test]
fn a_malformed_expression_is_an_error() {
    check(
        "1+ -> -Syntax error at offset 2 near ''
        (1 2 -> -Syntax error at offset 3 near '2'
        'a -> -Syntax error at offset 0 near ''a'
        foo -> -Unknown symbol 'foo'
        foo(1) -> -Unknown function name 'foo'
        abs(1,2) -> -Function 'abs' expects 1 arguments, but got 2
        split() -> -Function 'split' expects between 1 and 3 arguments, but got 0",
    );
}

#[test]
fn nesting_is_bounded_but_length_is_not() {
    for opening in ["(", "!", "-", "abs(", "2^"] {
        assert!(value_of(&opening.repeat(100_000)).contains("nested more than 64 deep"));
    }
    assert_eq!(value_of(&format!("0{}", "+1".repeat(20_000))), "20000");
}
