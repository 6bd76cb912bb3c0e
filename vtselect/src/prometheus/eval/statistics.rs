//! Statistics shared by aggregations across series and by functions over time.

/// Returns the `phi` quantile, with linear interpolation between neighboring values, as in Prometheus.
pub(super) fn quantile(phi: f64, mut values: Vec<f64>) -> f64 {
    match phi {
        0.0..=1.0 if !values.is_empty() => {}
        _ if phi.is_nan() || values.is_empty() => return f64::NAN,
        _ => return if phi > 1.0 { f64::INFINITY } else { f64::NEG_INFINITY },
    }
    // NaN sorts first.
    values.sort_by(|a, b| b.is_nan().cmp(&a.is_nan()).then(a.total_cmp(b)));
    let rank = phi * (values.len() - 1) as f64;
    let weight = rank.fract();
    let value_at = |rank: f64| values.get(rank as usize).or(values.last()).copied().unwrap_or(f64::NAN);
    match weight {
        0.0 => value_at(rank),
        _ => value_at(rank) * (1.0 - weight) + value_at(rank + 1.0) * weight,
    }
}

/// Returns the population variance, not the sample variance.
pub(super) fn variance(values: &[f64]) -> f64 {
    let count = values.len() as f64;
    let mean = values.iter().sum::<f64>() / count;
    values.iter().map(|value| (value - mean).powi(2)).sum::<f64>() / count
}
