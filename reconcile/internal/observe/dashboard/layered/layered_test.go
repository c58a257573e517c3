package layered

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func nothingImportant(string) bool { return false }

func TestDrawPutsDependenciesToTheRight(t *testing.T) {
	picture := Draw([]Edge{{From: "shop", To: "api"}, {From: "api", To: "db"}, {From: "shop", To: "db"}}, nothingImportant)
	if got, want := fmt.Sprint(picture.Boxes), "[{shop 0 12 21} {api 0 272 12} {db 0 532 21}]"; got != want {
		t.Errorf("boxes = %s, want %s", got, want)
	}
	// The edge from shop to db passes below api, whose box ends at y=60.
	if got, want := picture.Curves[2].Path, "M188,45 C230,45 230,76 272,76 h176 C490,76 490,45 532,45"; got != want {
		t.Errorf("path = %s, want %s", got, want)
	}
}

func TestDrawCollapsesALongColumnButKeepsImportantVertices(t *testing.T) {
	var edges []Edge
	for i := range 1000 {
		edges = append(edges, Edge{From: fmt.Sprint("app", i), To: "db"})
	}
	picture := Draw(edges, func(name string) bool { return name == "app999" })
	if len(picture.Boxes) != MaxRows+1 || len(picture.Curves) != MaxRows {
		t.Errorf("%d boxes and %d curves, want %d and %d", len(picture.Boxes), len(picture.Curves), MaxRows+1, MaxRows)
	}
	if !slices.ContainsFunc(picture.Boxes, func(b Box) bool { return b.Name == "app999" }) {
		t.Errorf("boxes = %v, want app999 among them", picture.Boxes)
	}
}

func TestDrawAccountsForEveryVertexWithoutOverlaps(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		vertex, vertices := rapid.Map(rapid.IntRange(0, 60), func(i int) string { return fmt.Sprint(i) }), map[string]bool{}
		edges := make([]Edge, rapid.IntRange(1, 120).Draw(t, "edges"))
		for i := range edges { // includes cycles and loops
			edges[i] = Edge{From: vertex.Draw(t, "from"), To: vertex.Draw(t, "to")}
			vertices[edges[i].From], vertices[edges[i].To] = true, true
		}
		picture := Draw(edges, nothingImportant)
		total := picture.Omitted
		for i, a := range picture.Boxes {
			total += max(a.Collapsed, 1)
			if a.X < 0 || a.Y < 0 || a.X+BoxWidth > picture.Width || a.Y+BoxHeight > picture.Height {
				t.Fatalf("%v is outside the %dx%d picture", a, picture.Width, picture.Height)
			}
			for _, b := range picture.Boxes[:i] {
				if a.X == b.X && max(a.Y-b.Y, b.Y-a.Y) < BoxHeight {
					t.Fatalf("%v overlaps %v", a, b)
				}
			}
		}
		if total != len(vertices) {
			t.Fatalf("the picture accounts for %d vertices, want %d", total, len(vertices))
		}
	})
}

func TestNeighbourhoodExcludesSiblingsAndDistantVertices(t *testing.T) {
	edges := []Edge{{From: "web", To: "api"}, {From: "api", To: "db"}, {From: "other", To: "db"}, {From: "db", To: "disk"}}
	if got, want := slices.Sorted(maps.Keys(Neighbourhood(edges, "api", 1))), []string{"api", "db", "web"}; !slices.Equal(got, want) {
		t.Errorf("neighbourhood = %v, want %v", got, want)
	}
}
