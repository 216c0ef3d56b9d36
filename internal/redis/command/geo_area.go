// SPDX-License-Identifier: Apache-2.0

package command

import (
	"math"
	"slices"
)

// An geoArea is a circle or a box around a valid point.
type geoArea struct {
	center geoPoint
	box    bool
	// halfWidth and halfHeight are in metres. For a circle, both equal the radius.
	halfWidth, halfHeight float64
	// reach bounds how far any point of the area is from the centre, in degrees of longitude and
	// latitude.
	reach geoPoint
}

// geoMargin widens the bounds of an area, so that rounding does not exclude a point on its edge. It is
// in degrees, and equals about 1 mm.
const geoMargin = 1e-8

// geoCircle returns the area within radius metres of center.
func geoCircle(center geoPoint, radius float64) geoArea {
	a := geoArea{center: center, halfWidth: radius, halfHeight: radius}
	angle := radius / earthRadius
	a.reach = geoPoint{longitudeReach(angle, center.Latitude), angle/radiansPerDegree + geoMargin}
	if a.reach.Longitude >= 90 { // the circle contains a pole, so it spans all longitudes
		a.reach.Longitude = maxLongitude
	}
	return a
}

// geoBox returns an area of width by height metres around center. A point is inside if it is at most
// height/2 north or south of the centre, and at most width/2 from the point that has its own
// latitude and the centre's longitude.
func geoBox(center geoPoint, width, height float64) geoArea {
	a := geoArea{center: center, box: true, halfWidth: width / 2, halfHeight: height / 2}
	a.reach.Latitude = a.halfHeight/earthRadius/radiansPerDegree + geoMargin
	nearestToPole := min(math.Abs(center.Latitude)+a.reach.Latitude, maxLatitude)
	a.reach.Longitude = 2 * longitudeReach(a.halfWidth/earthRadius/2, nearestToPole)
	return a
}

// longitudeReach returns how many degrees of longitude, up to 90, a circle extends east and west of
// its centre. angle is the circle's radius in radians, and latitude is the centre's latitude in
// degrees.
func longitudeReach(angle, latitude float64) float64 {
	sine := math.Sin(min(angle, math.Pi/2)) / math.Cos(radians(latitude))
	return math.Asin(min(sine, 1))/radiansPerDegree + geoMargin
}

// Contains reports whether p is in the area and, if so, returns its distance from the centre in
// metres.
func (a *geoArea) Contains(p geoPoint) (distance float64, ok bool) {
	// Reject distant points before doing any trigonometry. Longitudes wrap around at 180 degrees.
	east := math.Abs(p.Longitude - a.center.Longitude)
	if east > a.reach.Longitude && 2*maxLongitude-east > a.reach.Longitude {
		return 0, false
	}
	if math.Abs(p.Latitude-a.center.Latitude) > a.reach.Latitude {
		return 0, false
	}
	if !a.box {
		distance = geoDistance(a.center, p)
		return distance, distance <= a.halfWidth
	}
	if northSouth(p, a.center) > a.halfHeight || geoDistance(p, geoPoint{a.center.Longitude, p.Latitude}) > a.halfWidth {
		return 0, false
	}
	return geoDistance(a.center, p), true
}

// A geoScoreRange is the half-open interval of scores [From, To).
type geoScoreRange struct{ From, To float64 }

// maxGeoRanges is the most ranges that geoArea.AppendRanges appends.
const maxGeoRanges = len(geoNeighbours) + 1

// geoNeighbours holds the offsets of a grid cell and the eight cells around it, in the order in which
// Redis lists unsorted results.
var geoNeighbours = [...]struct{ east, north int64 }{{0, 0}, {0, 1}, {0, -1}, {1, 0}, {-1, 0}, {1, 1}, {-1, 1}, {1, -1}, {-1, -1}}

// edgeScores covers the points exactly on the eastern or northern edge of the map, which belong to
// no cell.
var edgeScores = geoScoreRange{geoSteps * geoSteps, 4 * geoSteps * geoSteps}

// An axisSpan is the interval of grid steps that an area touches on one axis. A span of longitudes
// may extend beyond the edge of the map.
type axisSpan struct{ first, center, last int64 }

// coarser converts the span to a grid that is coarser by the given number of levels. Each level
// doubles the size of a cell.
func (s axisSpan) coarser(levels int) axisSpan {
	return axisSpan{s.first >> levels, s.center >> levels, s.last >> levels}
}

func (s axisSpan) withinNeighbours() bool { return s.center-s.first <= 1 && s.last-s.center <= 1 }

func (s axisSpan) has(step int64) bool { return s.first <= step && step <= s.last }

func axisSpanOf(center, reach, limit float64) axisSpan {
	reach = min(reach, 2*limit)
	return axisSpan{geoStepOf(center-reach, limit), min(geoStepOf(center, limit), geoSteps-1), geoStepOf(center+reach, limit)}
}

// AppendRanges appends disjoint ranges that contain the scores of all points of the area.
func (a *geoArea) AppendRanges(ranges []geoScoreRange) []geoScoreRange {
	columns := axisSpanOf(a.center.Longitude, a.reach.Longitude, maxLongitude)
	rows := axisSpanOf(a.center.Latitude, a.reach.Latitude, maxLatitude)
	touchesEdge := columns.first <= 0 || columns.last >= geoSteps || rows.last >= geoSteps
	rows.first, rows.last = max(rows.first, 0), min(rows.last, geoSteps-1)

	// Coarsen the grid until the area fits in the centre's cell and its eight neighbours.
	levels := finestGeoLevel - a.level()
	for !columns.coarser(levels).withinNeighbours() || !rows.coarser(levels).withinNeighbours() {
		levels++ // terminates at the latest when the grid is a single cell
	}
	columns, rows = columns.coarser(levels), rows.coarser(levels)
	// Each cell that the area touches is one range of scores. Columns wrap around the map.
	for _, n := range geoNeighbours {
		column, row := columns.center+n.east, rows.center+n.north
		if !columns.has(column) || !rows.has(row) {
			continue
		}
		cell := interleave(column&(geoSteps>>levels-1), row)
		r := geoScoreRange{float64(cell << (2 * levels)), float64((cell + 1) << (2 * levels))}
		// Skip duplicates: in a very coarse grid, the eastern and western neighbours are the same
		// cell.
		if !slices.Contains(ranges, r) {
			ranges = append(ranges, r)
		}
	}
	if touchesEdge {
		ranges = append(ranges, edgeScores)
	}
	return ranges
}

// level returns the finest grid level at which a cell on the equator is wider than the area.
func (a *geoArea) level() int {
	radius := a.halfWidth
	if a.box {
		radius = math.Hypot(a.halfWidth, a.halfHeight)
	}
	cells := math.Pi * earthRadius / radius
	return math.Ilogb(min(max(cells, 2), geoSteps))
}
