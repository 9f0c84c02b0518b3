//! Parses Kubernetes quantities.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

/// Returns the quantity in bytes, rounded down, or `None` if it is not a valid size.
pub fn bytes_of(quantity: &Quantity) -> Option<u128> {
    parse_scaled(quantity.0.trim(), 1)
}

/// Returns a CPU quantity in millicores, rounded down, or `None` if it is invalid.
pub(crate) fn millicores_of(quantity: &Quantity) -> Option<u128> {
    let text = quantity.0.trim();
    text.strip_suffix('m').map_or_else(|| parse_scaled(text, 1000), |millicores| parse_scaled(millicores, 1))
}

/// Parses the quantity `text` and multiplies it by the factor `parts`, such as 1000 to convert cores to millicores.
fn parse_scaled(text: &str, parts: u128) -> Option<u128> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let digits = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, suffix) = text.split_at(digits);
    let (integer, fraction) = number.split_once('.').unwrap_or((number, ""));
    if integer.len() + fraction.len() == 0 || integer.len() > 18 || fraction.len() > 9 {
        return None;
    }
    let number: u128 = format!("{integer}{fraction}").parse().ok()?;
    let (unit, divisor) = unit(suffix)?;
    let scale = 10_u128.pow(u32::try_from(fraction.len()).ok()?);
    Some(number.checked_mul(unit)?.checked_mul(parts)? / (scale * divisor))
}

/// Returns the multiplier and the divisor of a suffix.
fn unit(suffix: &str) -> Option<(u128, u128)> {
    let unit = match suffix {
        "" => 1,
        "k" => 1000,
        "M" => 1000_u128.pow(2),
        "G" => 1000_u128.pow(3),
        "T" => 1000_u128.pow(4),
        "P" => 1000_u128.pow(5),
        "E" => 1000_u128.pow(6),
        "Ki" => 1 << 10,
        "Mi" => 1 << 20,
        "Gi" => 1 << 30,
        "Ti" => 1 << 40,
        "Pi" => 1 << 50,
        "Ei" => 1 << 60,
        exponent => {
            let exponent: i32 = exponent.strip_prefix(['e', 'E'])?.parse().ok()?;
            // Limit the exponent to 18, which is enough for any Kubernetes quantity and cannot overflow `u128`.
            let power = (exponent.unsigned_abs() <= 18).then(|| 10_u128.pow(exponent.unsigned_abs()))?;
            return Some(if exponent < 0 { (1, power) } else { (power, 1) });
        }
    };
    Some((unit, 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_parse_to_bytes() {
        let bytes = |text: &str| bytes_of(&Quantity(text.to_owned()));
        assert_eq!(bytes("1Gi"), Some(1 << 30));
        assert_eq!(bytes("1.5Gi"), Some(3 << 29));
        assert_eq!(bytes("1000"), Some(1000));
        assert_eq!(bytes("2G"), Some(2_000_000_000));
        assert_eq!(bytes(".5Ki"), Some(512));
        assert_eq!([bytes("20e9"), bytes("2E+10"), bytes("+20G"), bytes("200000e5")], [Some(20_000_000_000); 4]);
        assert_eq!(
            (bytes("1.5e3"), bytes("1500e-3"), bytes("2E")),
            (Some(1500), Some(1), Some(2_000_000_000_000_000_000))
        );
        assert_eq!([bytes("Gi"), bytes("-1"), bytes("10m"), bytes("ten"), bytes("1e"), bytes("1e99")], [None; 6]);
    }

    #[test]
    fn cpus_parse_to_millicores() {
        let millicores = |text: &str| millicores_of(&Quantity(text.to_owned()));
        assert_eq!([millicores("500m"), millicores("0.5"), millicores(".5")], [Some(500); 3]);
        assert_eq!((millicores("2"), millicores("1.25")), (Some(2000), Some(1250)));
        assert_eq!((millicores("1e1"), millicores("5e-1")), (Some(10_000), Some(500)));
        assert_eq!([millicores("m"), millicores("two"), millicores("5mm")], [None; 3]);
    }
}
