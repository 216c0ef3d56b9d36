// SPDX-License-Identifier: Apache-2.0

package command

import "math"

// This file converts between coordinates and the sorted set scores that Redis's GEO commands use,
// and finds the score ranges that cover a search area.
//
// Longitudes from -180° to 180°, and latitudes within ±85.05112878°, are each divided into 2²⁶
// steps. A score interleaves the bits of the two step numbers, with the longitude's bits in the odd
// positions. As a result, each cell of a coarser grid is one contiguous range of scores. Distances
// are computed on a sphere.

const (
	maxLongitude = 180
	maxLatitude  = 85.05112878 // where a square Mercator map ends
	earthRadius  = 6372797.560856

	finestGeoLevel = 26 // a grid at level n has 2^n columns and 2^n rows
	geoSteps       = 1 << finestGeoLevel

	radiansPerDegree = math.Pi / 180
)

// A geoPoint is a position on the earth, in degrees.
type geoPoint struct{ Longitude, Latitude float64 }

// Valid reports whether the point is within the range of coordinates that a score can encode.
func (p geoPoint) Valid() bool {
	return math.Abs(p.Longitude) <= maxLongitude && math.Abs(p.Latitude) <= maxLatitude
}

// Score returns the score of a valid point. For a point exactly on the eastern or northern edge of
// the map, the score is 2⁵² or more.
func (p geoPoint) Score() float64 {
	return float64(interleave(geoStepOf(p.Longitude, maxLongitude), geoStepOf(p.Latitude, maxLatitude)))
}

// geoPointOf returns the centre of the cell that a score encodes. Any score gives a valid point.
func geoPointOf(score float64) geoPoint {
	bits := uint64(int64(score))
	return geoPoint{middleOfGeoStep(evenBits(bits>>1), maxLongitude), middleOfGeoStep(evenBits(bits), maxLatitude)}
}

// Geohash returns the standard geohash of a point. Unlike a score, a geohash covers latitudes up to
// the poles. As in Redis, it has eleven characters, and the last is always 0.
func (p geoPoint) Geohash() (hash [11]byte) {
	const alphabet = "0123456789bcdefghjkmnpqrstuvwxyz"
	bits := interleave(geoStepOf(p.Longitude, maxLongitude), geoStepOf(p.Latitude, 90))
	for i := range len(hash) - 1 {
		hash[i] = alphabet[bits>>(2*finestGeoLevel-5*(i+1))%32]
	}
	hash[len(hash)-1] = alphabet[0]
	return hash
}

// geoStepOf returns the grid step that contains a coordinate, on an axis from -limit to limit.
// Coordinates beyond the limits give steps outside the grid.
func geoStepOf(degrees, limit float64) int64 {
	return int64(math.Floor((degrees + limit) / (2 * limit) * geoSteps))
}

func middleOfGeoStep(step uint64, limit float64) float64 {
	// The float64 conversions prevent fused multiply-add, so that all processors round the same
	// way.
	low := float64(float64(step)/geoSteps*(2*limit)) - limit
	high := float64(float64(step+1)/geoSteps*(2*limit)) - limit
	if middle := (low + high) / 2; middle < limit {
		return middle
	}
	return limit
}

func interleave(column, row int64) uint64 {
	return spreadBits(uint64(column))<<1 | spreadBits(uint64(row))
}

// spreadBits moves the low 32 bits of n to the even bit positions.
func spreadBits(n uint64) uint64 {
	n = (n | n<<16) & 0x0000ffff0000ffff
	n = (n | n<<8) & 0x00ff00ff00ff00ff
	n = (n | n<<4) & 0x0f0f0f0f0f0f0f0f
	n = (n | n<<2) & 0x3333333333333333
	return (n | n<<1) & 0x5555555555555555
}

// evenBits is the inverse of spread.
func evenBits(n uint64) uint64 {
	n &= 0x5555555555555555
	n = (n | n>>1) & 0x3333333333333333
	n = (n | n>>2) & 0x0f0f0f0f0f0f0f0f
	n = (n | n>>4) & 0x00ff00ff00ff00ff
	n = (n | n>>8) & 0x0000ffff0000ffff
	return (n | n>>16) & 0xffffffff
}

func radians(degrees float64) float64 { return float64(degrees * radiansPerDegree) }

// geoDistance returns the distance between two points in metres, using the haversine formula.
func geoDistance(a, b geoPoint) float64 {
	if a.Longitude == b.Longitude {
		return northSouth(a, b)
	}
	from, to := radians(a.Latitude), radians(b.Latitude)
	across := math.Sin((radians(b.Longitude) - radians(a.Longitude)) / 2)
	along := math.Sin((to - from) / 2)
	haversine := along*along + math.Cos(from)*math.Cos(to)*across*across
	return 2 * earthRadius * math.Asin(math.Sqrt(min(haversine, 1)))
}

// northSouth returns the north-south distance between two points in metres.
func northSouth(a, b geoPoint) float64 {
	return earthRadius * math.Abs(radians(b.Latitude)-radians(a.Latitude))
}
