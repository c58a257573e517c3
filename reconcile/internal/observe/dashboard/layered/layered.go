// Package layered lays out a directed graph in columns, with edges that point to the right.
//
// The picture's size is bounded whatever the graph's: a column with too many vertices collapses the least
// connected ones into one box.
package layered

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
)

// Dimensions, in SVG units.
const (
	BoxWidth   = 176
	BoxHeight  = 48
	columnGap  = 84
	rowGap     = 14
	laneHeight = 4 // room for edges that cross a column
	margin     = 12
)

// Limits of a picture.
const (
	MaxColumns = 8
	MaxRows    = 12
)

// Edge points from a vertex to one that it depends on.
type Edge struct {
	From, To string
	Dashed   bool
}

// Picture is a graph with coordinates.
type Picture struct {
	Width, Height int
	Boxes         []Box
	Curves        []Curve
	Omitted       int // vertices that would be beyond the last column
}

// Box is a vertex or, if Collapsed is not zero, stands for that many.
type Box struct {
	Name      string
	Collapsed int
	X, Y      int // top left corner
}

// Curve is a drawn edge.
type Curve struct {
	Path   string // SVG path data
	Dashed bool
}

// slot is a place in a column, for a box or for a lane that carries edges across the column.
type slot struct {
	Box
	column     int // 0 is the rightmost
	lane       bool
	neighbours []*slot
}

func (s *slot) height() int {
	if s.lane {
		return laneHeight
	}
	return BoxHeight
}

func (s *slot) middle() int { return s.Y + s.height()/2 }

// route is the sequence of slots that an edge passes.
type route struct {
	slots  []*slot
	dashed bool
}

// Draw lays out the vertices that have edges. Important vertices are the last to be collapsed.
func Draw(edges []Edge, important func(name string) bool) Picture {
	var picture Picture
	names := make([][]string, MaxColumns)
	for name, depth := range depths(edges) {
		if depth < MaxColumns {
			names[depth] = append(names[depth], name)
		} else {
			picture.Omitted++
		}
	}
	names = slices.DeleteFunc(names, func(column []string) bool { return len(column) == 0 })
	columns, slots := fillColumns(names, edges, important)
	routes := routeEdges(edges, columns, slots)
	picture.Width, picture.Height = arrange(columns)
	for _, column := range slices.Backward(columns) {
		for _, s := range column {
			if !s.lane {
				picture.Boxes = append(picture.Boxes, s.Box)
			}
		}
	}
	for _, r := range routes {
		picture.Curves = append(picture.Curves, Curve{Path: r.path(), Dashed: r.dashed})
	}
	return picture
}

// depths returns the length of the longest path from each vertex, ignoring the edges that close a cycle.
func depths(edges []Edge) map[string]int {
	targets, depth := map[string][]string{}, map[string]int{}
	for _, e := range edges {
		targets[e.From] = append(targets[e.From], e.To)
	}
	var visit func(name string) int
	visit = func(name string) int {
		if _, seen := depth[name]; !seen {
			depth[name] = -1 // marks a vertex on the current path
			longest := 0
			for _, target := range targets[name] {
				longest = max(longest, visit(target)+1)
			}
			depth[name] = longest
		}
		return depth[name]
	}
	for _, name := range slices.Sorted(maps.Keys(targets)) {
		visit(name)
	}
	return depth
}

// fillColumns gives each vertex a slot. Collapsed vertices share one.
func fillColumns(names [][]string, edges []Edge, important func(string) bool) ([][]*slot, map[string]*slot) {
	weight := map[string]int{}
	for _, e := range edges {
		weight[e.From]++
		weight[e.To]++
	}
	for name := range weight {
		if important(name) {
			weight[name] += 2 * len(edges)
		}
	}
	columns, slots := make([][]*slot, len(names)), map[string]*slot{}
	for c, column := range names {
		slices.SortFunc(column, func(a, b string) int { return cmp.Or(weight[b]-weight[a], cmp.Compare(a, b)) })
		for row, name := range column {
			switch {
			case row < MaxRows-1 || len(column) == MaxRows:
				columns[c] = append(columns[c], &slot{Name: name, column: c})
			case row == MaxRows-1:
				columns[c] = append(columns[c], &slot{Collapsed: len(column) - row, column: c})
			}
			slots[name] = columns[c][len(columns[c])-1]
		}
	}
	return columns, slots
}

// routeEdges connects the slots. It adds a lane to each column that an edge crosses, so that no edge passes
// behind a box. Edges with the same target share their lanes.
func routeEdges(edges []Edge, columns [][]*slot, slots map[string]*slot) (routes []route) {
	type laneKey struct {
		target *slot
		column int
	}
	lanes, routed := map[laneKey]*slot{}, map[[2]*slot]bool{}
	for _, e := range edges {
		from, to := slots[e.From], slots[e.To]
		if from == nil || to == nil || from == to || routed[[2]*slot{from, to}] {
			continue
		}
		routed[[2]*slot{from, to}] = true
		path := []*slot{from}
		for c := from.column - 1; c > to.column; c-- {
			key := laneKey{to, c}
			if lanes[key] == nil {
				lanes[key] = &slot{column: c, lane: true}
				columns[c] = append(columns[c], lanes[key])
			}
			path = append(path, lanes[key])
		}
		path = append(path, to)
		for i, s := range path[1:] {
			s.neighbours, path[i].neighbours = append(s.neighbours, path[i]), append(path[i].neighbours, s)
		}
		routes = append(routes, route{path, e.Dashed})
	}
	return routes
}

// arrange sets the coordinates. To reduce crossings, it repeatedly sorts each column by the mean position of
// each slot's neighbours.
func arrange(columns [][]*slot) (width, height int) {
	for _, column := range columns {
		height = max(height, columnHeight(column))
	}
	stack := func(column []*slot) {
		y := margin + (height-columnHeight(column))/2
		for _, s := range column {
			s.X, s.Y = margin+(len(columns)-1-s.column)*(BoxWidth+columnGap), y
			y += s.height() + rowGap
		}
	}
	for _, column := range columns {
		stack(column)
	}
	for range 4 {
		for _, column := range columns {
			slices.SortStableFunc(column, func(a, b *slot) int { return cmp.Compare(a.preferredY(), b.preferredY()) })
			stack(column)
		}
	}
	return 2*margin + len(columns)*(BoxWidth+columnGap) - columnGap, 2*margin + height
}

func columnHeight(column []*slot) int {
	height := -rowGap
	for _, s := range column {
		height += s.height() + rowGap
	}
	return height
}

func (s *slot) preferredY() int {
	switch {
	case s.Collapsed > 0:
		return math.MaxInt
	case len(s.neighbours) == 0:
		return s.middle()
	}
	sum := 0
	for _, neighbour := range s.neighbours {
		sum += neighbour.middle()
	}
	return sum / len(s.neighbours)
}

func (r route) path() string {
	path := fmt.Sprintf("M%d,%d", r.slots[0].X+BoxWidth, r.slots[0].middle())
	for i, to := range r.slots[1:] {
		from := r.slots[i]
		path += fmt.Sprintf(" C%d,%d %d,%d %d,%[4]d", from.X+BoxWidth+columnGap/2, from.middle(), to.X-columnGap/2, to.middle(), to.X)
		if to.lane {
			path += fmt.Sprintf(" h%d", BoxWidth)
		}
	}
	return path
}

// Neighbourhood returns a vertex with its dependencies and its dependents, up to the given distance.
func Neighbourhood(edges []Edge, centre string, distance int) map[string]bool {
	dependencies, dependents := map[string]bool{centre: true}, map[string]bool{centre: true}
	for range distance {
		below, above := maps.Clone(dependencies), maps.Clone(dependents)
		for _, e := range edges {
			if below[e.From] {
				dependencies[e.To] = true
			}
			if above[e.To] {
				dependents[e.From] = true
			}
		}
	}
	maps.Copy(dependencies, dependents)
	return dependencies
}
