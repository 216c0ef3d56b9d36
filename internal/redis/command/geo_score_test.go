// SPDX-License-Identifier: Apache-2.0

//go:build ci

package command

import (
	"math"
	"math/rand/v2"
	"testing"

	"lateral/internal/testutil/lab"
)

// Scores, positions, geohashes and distances match the values that redis-server returns.
func TestKnownPlaces(t *testing.T) {
	palermo, catania := geoPoint{13.361389, 38.115556}, geoPoint{15.087269, 37.502669}
	if got := palermo.Score(); got != 3479099956230698 {
		t.Errorf("Score = %f, want 3479099956230698", got)
	}
	palermo, catania = geoPointOf(palermo.Score()), geoPointOf(catania.Score())
	if palermo != (geoPoint{13.36138933897018433, 38.11555639549629859}) {
		t.Errorf("PointOf = %v, want about {13.3613893 38.1155564}", palermo)
	}
	if got := palermo.Geohash(); string(got[:]) != "sqc8b49rny0" {
		t.Errorf("Geohash = %s, want sqc8b49rny0", got)
	}
	if got := geoDistance(palermo, catania); math.Abs(got-166274.1516) > 1e-4 {
		t.Errorf("Distance = %f, want 166274.1516", got)
	}
}

func TestAnyScoreIsAValidPoint(t *testing.T) {
	for _, score := range []float64{0, -1, 0.5, 1 << 52, 1 << 63, 1e300, math.Inf(1), math.Inf(-1)} {
		if p := geoPointOf(score); !p.Valid() {
			t.Errorf("PointOf(%g) = %v, want a valid point", score, p)
		}
	}
}

// coordinate returns a random value between -limit and limit, biased towards the limits.
func coordinate(random *rand.Rand, limit float64) float64 {
	sign := float64(1 - 2*random.IntN(2))
	switch random.IntN(5) {
	case 0:
		return sign * limit
	case 1:
		return sign * (limit - math.Pow(10, -6*random.Float64()))
	}
	return sign * limit * random.Float64()
}

// nearGeoPoint returns a random point around p, rounded to the stored precision, and its score. degrees sets the spread.
func nearGeoPoint(random *rand.Rand, p geoPoint, degrees float64) (_ geoPoint, score float64) {
	p.Longitude = math.Remainder(p.Longitude+degrees*random.NormFloat64(), 360)
	p.Latitude = max(min(p.Latitude+degrees*random.NormFloat64()/4, maxLatitude), -maxLatitude)
	if random.IntN(20) == 0 {
		p.Longitude = maxLongitude
	}
	return geoPointOf(p.Score()), p.Score()
}

// Contains agrees with the geometric definition of an area, and each point inside is in exactly one of the area's
// score ranges.
func TestRangesCoverTheArea(t *testing.T) {
	lab.Sequential(t)
	random := rand.New(rand.NewPCG(1, 2))
	metres := func() float64 {
		return []float64{0, math.Inf(1), math.Pow(10, 8*random.Float64())}[min(random.IntN(30), 2)]
	}
	inside := 0
	for range 5000 {
		center := geoPoint{coordinate(random, maxLongitude), coordinate(random, maxLatitude)}
		width, height := metres(), metres()
		area, defined := geoCircle(center, width), func(p geoPoint) bool { return geoDistance(center, p) <= width }
		if random.IntN(2) == 0 {
			area = geoBox(center, width, height)
			defined = func(p geoPoint) bool {
				return northSouth(center, p) <= height/2 && geoDistance(p, geoPoint{center.Longitude, p.Latitude}) <= width/2
			}
		}
		ranges := area.AppendRanges(nil)
		for range 40 {
			p, score := nearGeoPoint(random, center, min(width, 3e7)/1e5*math.Pow(10, 2*random.Float64()-1))
			if _, got := area.Contains(p); got != defined(p) {
				t.Fatalf("%+v.Contains(%v) = %v, want %v", area, p, got, !got)
			}
			covering := 0
			for _, r := range ranges {
				if r.From <= score && score < r.To {
					covering++
				}
			}
			if covering > 1 || (covering == 0 && defined(p)) {
				t.Fatalf("%+v: %v is in %d of the ranges %v, want 1", area, p, covering, ranges)
			}
			if defined(p) {
				inside++
			}
		}
	}
	if inside < 20_000 {
		t.Errorf("%d points were inside their area, want at least 20000", inside)
	}
}
