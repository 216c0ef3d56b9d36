// SPDX-License-Identifier: Apache-2.0

package geo

import (
	"math"
	"slices"
)

// An Area is a circle or a box around a valid point.
type Area struct {
	center Point
	box    bool
	// In metres; both are the radius of a circle.
	halfWidth, halfHeight float64
	// No point of the area differs from the centre by more degrees.
	reach Point
}

// margin keeps rounding from excluding a point at the edge of an area. It is in degrees, and about 1 mm.
const margin = 1e-8

// Circle returns the points within so many metres.
func Circle(center Point, radius float64) Area {
	a := Area{center: center, halfWidth: radius, halfHeight: radius}
	angle := radius / earthRadius
	a.reach = Point{longitudeReach(angle, center.Latitude), angle/radiansPerDegree + margin}
	if a.reach.Longitude >= 90 { // it contains a pole
		a.reach.Longitude = maxLongitude
	}
	return a
}

// Box returns the points within half a height, in metres, of the centre's parallel, and within half a width
// of the place where their own parallel meets its meridian.
func Box(center Point, width, height float64) Area {
	a := Area{center: center, box: true, halfWidth: width / 2, halfHeight: height / 2}
	a.reach.Latitude = a.halfHeight/earthRadius/radiansPerDegree + margin
	nearestToPole := min(math.Abs(center.Latitude)+a.reach.Latitude, maxLatitude)
	a.reach.Longitude = 2 * longitudeReach(a.halfWidth/earthRadius/2, nearestToPole)
	return a
}

// longitudeReach returns the degrees of longitude, up to 90, that a circle extends from its centre at a latitude.
func longitudeReach(angle, latitude float64) float64 {
	sine := math.Sin(min(angle, math.Pi/2)) / math.Cos(radians(latitude))
	return math.Asin(min(sine, 1))/radiansPerDegree + margin
}

// Contains reports whether a point is in the area, and if so its metres from the centre.
func (a *Area) Contains(p Point) (distance float64, ok bool) {
	east := math.Abs(p.Longitude - a.center.Longitude)
	if east > a.reach.Longitude && 2*maxLongitude-east > a.reach.Longitude {
		return 0, false
	}
	if math.Abs(p.Latitude-a.center.Latitude) > a.reach.Latitude {
		return 0, false
	}
	if !a.box {
		distance = Distance(a.center, p)
		return distance, distance <= a.halfWidth
	}
	if northSouth(p, a.center) > a.halfHeight || Distance(p, Point{a.center.Longitude, p.Latitude}) > a.halfWidth {
		return 0, false
	}
	return Distance(a.center, p), true
}

// A Range is the scores [From, To).
type Range struct{ From, To float64 }

// MaxRanges is the most that an area has.
const MaxRanges = len(neighbours) + 1

// neighbours are a cell and those around it, in the order in which Redis lists unsorted results.
var neighbours = [...]struct{ east, north int64 }{{0, 0}, {0, 1}, {0, -1}, {1, 0}, {-1, 0}, {1, 1}, {-1, 1}, {1, -1}, {-1, -1}}

// edgeScores are those of points exactly on the eastern or northern edge, which are in no cell.
var edgeScores = Range{steps * steps, 4 * steps * steps}

// A axisSpan is the steps of one axis that an area touches. Those of longitudes may pass the edge of the map.
type axisSpan struct{ first, center, last int64 }

// coarser returns the span in a grid that has so many levels less.
func (s axisSpan) coarser(levels int) axisSpan {
	return axisSpan{s.first >> levels, s.center >> levels, s.last >> levels}
}

func (s axisSpan) withinNeighbours() bool { return s.center-s.first <= 1 && s.last-s.center <= 1 }

func (s axisSpan) has(step int64) bool { return s.first <= step && step <= s.last }

func spanOf(center, reach, limit float64) axisSpan {
	reach = min(reach, 2*limit)
	return axisSpan{stepOf(center-reach, limit), min(stepOf(center, limit), steps-1), stepOf(center+reach, limit)}
}

// AppendRanges appends disjoint ranges that contain the scores of all points of the area.
func (a *Area) AppendRanges(ranges []Range) []Range {
	columns := spanOf(a.center.Longitude, a.reach.Longitude, maxLongitude)
	rows := spanOf(a.center.Latitude, a.reach.Latitude, maxLatitude)
	touchesEdge := columns.first <= 0 || columns.last >= steps || rows.last >= steps
	rows.first, rows.last = max(rows.first, 0), min(rows.last, steps-1)

	levels := finestLevel - a.level()
	for !columns.coarser(levels).withinNeighbours() || !rows.coarser(levels).withinNeighbours() {
		levels++ // it ends with the grid of one cell at the latest
	}
	columns, rows = columns.coarser(levels), rows.coarser(levels)
	for _, n := range neighbours {
		column, row := columns.center+n.east, rows.center+n.north
		if !columns.has(column) || !rows.has(row) {
			continue
		}
		cell := interleave(column&(steps>>levels-1), row)
		r := Range{float64(cell << (2 * levels)), float64((cell + 1) << (2 * levels))}
		if !slices.Contains(ranges, r) { // in a coarse grid the eastern neighbour is the western one
			ranges = append(ranges, r)
		}
	}
	if touchesEdge {
		ranges = append(ranges, edgeScores)
	}
	return ranges
}

// level returns the finest grid of which a cell on the equator is wider than the area.
func (a *Area) level() int {
	radius := a.halfWidth
	if a.box {
		radius = math.Hypot(a.halfWidth, a.halfHeight)
	}
	cells := math.Pi * earthRadius / radius
	return math.Ilogb(min(max(cells, 2), steps))
}
