package bench

import "slices"

// Spread summarizes the ratios from pairs of back-to-back runs.
type Spread struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
}

// SpreadOf returns the median, minimum and maximum of ratios, or zeros if it is empty.
func SpreadOf(ratios []float64) Spread {
	if len(ratios) == 0 {
		return Spread{}
	}
	return Spread{Median(ratios), slices.Min(ratios), slices.Max(ratios)}
}

// Median returns the median of values, which must not be empty.
func Median(values []float64) float64 {
	s := slices.Sorted(slices.Values(values))
	if n := len(s); n%2 == 0 {
		return (s[n/2-1] + s[n/2]) / 2
	}
	return s[len(s)/2]
}
