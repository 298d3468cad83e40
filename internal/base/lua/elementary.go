package lua

import "math"

// This file implements the elementary functions. Redis gets them from the C library, whose results are almost always
// the float nearest to the exact value. Those of package math are often a neighbor of it, which math.floor turns into
// another integer: 8^(1/3) would be 1.9999999999999998. The functions here compute with twice the precision and round
// once. They leave infinities and other special cases to package math.

// elementarySteps is the cost of one call.
const elementarySteps = 60

var (
	wideOne = wide{hi: 1}
	ln2     = wide{math.Ln2, math.Ln2 - 0x1.62e42fefa39efp-1}
	// halfPi has three parts, so that reducing an angle close to a multiple of it leaves enough bits.
	halfPi = [3]float64{0x1.921fb54442d18p0, 0x1.1a62633145c07p-54, -0x1.f1976b7ed8fbcp-110}
	// invalid is the NaN that an invalid operation yields on amd64. It is printed as -nan.
	invalid = math.Copysign(math.NaN(), -1)
)

func isFinite(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }

// special returns the result of a function of package math. It gives a NaN the sign that C would.
func special(result float64, args ...float64) float64 {
	if !math.IsNaN(result) {
		return result
	}
	for _, x := range args {
		if math.IsNaN(x) {
			return x
		}
	}
	return invalid
}

// expm1 returns e^x - 1, for x between -0.35 and 0.35.
func expm1(x wide) wide {
	const halvings, terms = 4, 11
	x = wide{x.hi / (1 << halvings), x.lo / (1 << halvings)}
	e := wideOne
	for n := terms; n > 1; n-- {
		e = wideOne.add(e.mul(x).div(wide{hi: float64(n)}))
	}
	e = e.mul(x)
	for range halvings {
		e = e.mul(e.add(wide{hi: 2}))
	}
	return e
}

// wideExp returns e^x.
func wideExp(x wide) float64 {
	if !(math.Abs(x.hi) < 800) {
		return special(math.Exp(x.hi), x.hi)
	}
	k := math.Round(x.hi / math.Ln2)
	return math.Ldexp(wideOne.add(expm1(x.add(ln2.mul(wide{hi: -k})))).hi, int(k))
}

// wideLog returns the natural logarithm of a positive, finite x.
func wideLog(x float64) wide {
	m, k := math.Frexp(x)
	if m < math.Sqrt2/2 {
		m, k = 2*m, k-1
	}
	// One step of Newton's method doubles the precision of the estimate y.
	y := math.Log(m)
	correction := expm1(wide{hi: -y}).mul(wide{hi: m}).add(wide{hi: m - 1})
	return correction.add(wide{hi: y}).add(ln2.mul(wide{hi: float64(k)}))
}

func exp(x float64) float64 { return wideExp(wide{hi: x}) }

func log(x float64) float64 {
	if x <= 0 || !isFinite(x) {
		return special(math.Log(x), x)
	}
	return wideLog(x).hi
}

// log10 is the exception: the C library does not round it once, but adds the logarithms of the significand and of the
// power of two. The same steps give the same last digit.
func log10(x float64) float64 {
	if x <= 0 || !isFinite(x) {
		return math.Log10(x)
	}
	const log2High = 0x1.34413509f6p-2 // has few enough bits that its product with any exponent is exact
	const log2Low = math.Ln2/math.Ln10 - log2High
	m, k := math.Frexp(x)
	if k > 0 {
		m, k = 2*m, k-1
	}
	return float64(float64(k)*log2Low) + float64(log(m)*(1/math.Ln10)) + float64(float64(k)*log2High)
}

func pow(x, y float64) float64 {
	whole := y == math.Trunc(y)
	switch {
	case x == 0 || math.Abs(x) == 1 || !isFinite(x) || !(math.Abs(y) < 1<<63) || x < 0 && !whole:
		return special(math.Pow(x, y), x, y)
	case y == 2:
		return x * x
	case whole && y >= 0 && x == math.Trunc(x):
		if p := math.Pow(x, y); math.Abs(p) < 1<<53 { // every intermediate product is exact
			return p
		}
	}
	p := wideExp(wideLog(math.Abs(x)).mul(wide{hi: y}))
	if x < 0 && int64(y)&1 == 1 {
		return -p
	}
	return p
}

// isReducible reports whether sinCos accepts x. Package math is exact for the smaller angles.
func isReducible(x float64) bool { return math.Abs(x) > 0x1p-30 && math.Abs(x) < 0x1p45 }

func sinCos(x float64) (s, c wide) {
	const terms = 12
	quarters, r := math.Round(x/halfPi[0]), wide{hi: x}
	for _, part := range halfPi {
		p := product(-quarters, part)
		r = r.add(wide{hi: p.hi}).add(wide{hi: p.lo})
	}
	square := r.mul(r).neg()
	s = wideOne
	for n := 2 * terms; n > 0; n -= 2 {
		s = wideOne.add(s.mul(square).div(wide{hi: float64(n * (n + 1))}))
	}
	s = s.mul(r)
	c = wideOne.add(s.mul(s).neg()).sqrt()
	for range int64(quarters) & 3 {
		s, c = c, s.neg()
	}
	return s, c
}

func sin(x float64) float64 {
	if !isReducible(x) {
		return special(math.Sin(x), x)
	}
	s, _ := sinCos(x)
	return s.hi
}

func cos(x float64) float64 {
	if !isReducible(x) {
		return special(math.Cos(x), x)
	}
	_, c := sinCos(x)
	return c.hi
}

func tan(x float64) float64 {
	if !isReducible(x) {
		return special(math.Tan(x), x)
	}
	s, c := sinCos(x)
	return s.div(c).hi
}

// angle returns the angle of the point (x, y). It improves the estimate of package math by a step of Newton's method.
func angle(y, x wide) float64 {
	z := math.Atan2(y.hi, x.hi)
	if size := math.Abs(x.hi) + math.Abs(y.hi); !isReducible(z) || !(size > 0x1p-900 && size < 0x1p900) {
		return z
	}
	s, c := sinCos(z)
	return z + y.mul(c).add(x.mul(s).neg()).hi/(x.hi*c.hi+y.hi*s.hi)
}

func atan2(y, x float64) float64 { return special(angle(wide{hi: y}, wide{hi: x}), y, x) }

func atan(x float64) float64 { return atan2(x, 1) }

func asin(x float64) float64 {
	if !(math.Abs(x) < 1) {
		return math.Asin(x)
	}
	return angle(wide{hi: x}, sum(1, x).mul(sum(1, -x)).sqrt())
}

func acos(x float64) float64 {
	if !(math.Abs(x) < 1) {
		return math.Acos(x)
	}
	return angle(sum(1, x).mul(sum(1, -x)).sqrt(), wide{hi: x})
}
