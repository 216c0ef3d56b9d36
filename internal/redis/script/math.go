// SPDX-License-Identifier: Apache-2.0

package script

import (
	"math"
)

const radiansPerDegree = math.Pi / 180

var mathFuncs = map[string]nativeFunc{
	"abs":   unary(math.Abs),
	"acos":  unary(math.Acos),
	"asin":  unary(math.Asin),
	"atan":  unary(math.Atan),
	"atan2": binaryFunc(math.Atan2),
	"ceil":  unary(math.Ceil),
	"cos":   unary(math.Cos),
	"cosh":  unary(math.Cosh),
	"deg":   unary(func(x float64) float64 { return x / radiansPerDegree }),
	"exp":   unary(math.Exp),
	"floor": unary(math.Floor),
	"fmod":  binaryFunc(math.Mod),
	"frexp": frexp,
	"ldexp": ldexp,
	"log":   unary(math.Log),
	"log10": unary(log10),
	"max":   extreme(func(a, b float64) bool { return a > b }),
	"min":   extreme(func(a, b float64) bool { return a < b }),
	"mod":   binaryFunc(math.Mod),
	"modf":  modf,
	"pow":   binaryFunc(power),
	"rad":   unary(func(x float64) float64 { return x * radiansPerDegree }),
	"sin":   unary(math.Sin),
	"sinh":  unary(math.Sinh),
	"sqrt":  unary(math.Sqrt),
	"tan":   unary(math.Tan),
	"tanh":  unary(math.Tanh),

	"random":     func(l *state) int { return l.run.random.draw(l) },
	"randomseed": func(l *state) int { return l.run.random.seed(l) },
}

func unary(f func(float64) float64) nativeFunc {
	return func(l *state) int {
		return result(l, number(f(checkNumber(l, 1))))
	}
}

func binaryFunc(f func(x, y float64) float64) nativeFunc {
	return func(l *state) int {
		x, y := checkNumber(l, 1), checkNumber(l, 2)
		return result(l, number(f(x, y)))
	}
}

func extreme(beats func(a, b float64) bool) nativeFunc {
	return func(l *state) int {
		best := checkNumber(l, 1)
		for i := 2; i <= l.argCount(); i++ {
			if n := checkNumber(l, i); beats(n, best) {
				best = n
			}
		}
		return result(l, number(best))
	}
}

// power returns x to the power y. For an integer exponent it rounds only once, as C's pow does.
// Go's math.Pow rounds after each multiplication, which changes the last digits of results such as
// 1.1^10.
func power(x, y float64) float64 {
	rough := math.Pow(x, y)
	inRange := math.Abs(rough) > 1e-280 && math.Abs(rough) < 1e280 // in this range, no partial product overflows or underflows
	if !inRange || y != math.Trunc(y) || math.Abs(y) > 1<<30 {
		return rough
	}
	// Use exponentiation by squaring, in extended precision.
	product, square := extended{high: 1}, extended{high: x}
	for n := int(math.Abs(y)); n > 0; n >>= 1 {
		if n&1 == 1 {
			product = product.times(square)
		}
		square = square.times(square)
	}
	if y >= 0 {
		return product.high
	}
	// For a negative exponent, take the reciprocal and refine it with one Newton step.
	inverse := 1 / product.high
	residual := math.FMA(-inverse, product.low, math.FMA(-inverse, product.high, 1))
	return math.FMA(inverse, residual, inverse)
}

// An extended is a double-double number, with twice the precision of a float64: high is the rounded
// value, and low is the remainder.
type extended struct{ high, low float64 }

func (a extended) times(b extended) extended {
	product := float64(a.high * b.high)
	rest := math.FMA(a.high, b.high, -product)
	rest = math.FMA(a.high, b.low, math.FMA(a.low, b.high, rest))
	high := product + rest
	return extended{high, rest - (high - product)}
}

// log10 returns the decimal logarithm of x. As in C, it is exact for powers of ten, which matters
// because scripts use it to count digits.
func log10(x float64) float64 {
	y := math.Log10(x)
	if whole := math.Round(y); math.Abs(whole) <= 308 && math.Pow10(int(whole)) == x {
		return whole
	}
	return y
}

func modf(l *state) int {
	x := checkNumber(l, 1)
	whole, fraction := math.Modf(x)
	if math.IsInf(x, 0) {
		fraction = math.Copysign(0, x)
	}
	l.push(number(whole))
	l.push(number(fraction))
	return 2
}

func frexp(l *state) int {
	fraction, exponent := math.Frexp(checkNumber(l, 1))
	l.push(number(fraction))
	l.push(number(exponent))
	return 2
}

func ldexp(l *state) int {
	return result(l, number(math.Ldexp(checkNumber(l, 1), checkInt(l, 2))))
}
