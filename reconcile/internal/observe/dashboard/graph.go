package dashboard

import (
	"net/url"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/observe/dashboard/layered"
)

// focusDistance is how many edges from the selected module the graph follows in each direction.
const focusDistance = 3

// graphRow is a module in the table below the picture, which also serves screen readers.
type graphRow struct {
	api.GraphModule
	Tone       tone
	Requires   []api.GraphEdge
	Dependents int
}

// graphVertex labels a box of the picture.
type graphVertex struct {
	Label, Note, URL string
	Tone             tone
	Class            string
}

// loadGraph makes its two calls at once, because each reads every module.
func (r *request) loadGraph() (graph api.GraphOut, problems api.ModuleOverviewOut, err error) {
	var calls errgroup.Group
	calls.Go(func() (err error) {
		graph, err = call(r, api.ModuleGraph, api.GraphIn{})
		return err
	})
	calls.Go(func() (err error) {
		problems, err = call(r, api.ModuleOverview, api.ModuleOverviewIn{Health: api.HealthProblem, Limit: api.MaxPageSize})
		return err
	})
	err = calls.Wait()
	return graph, problems, err
}

func graphPage(r *request) (page, error) {
	graph, problems, err := r.loadGraph()
	if err != nil {
		return page{}, err
	}
	modules, edges := indexGraph(graph, problems.Modules)
	focus, search := r.Query("module"), r.Query("q")
	var related map[string]bool
	if focus != "" {
		if modules[focus] == nil {
			return page{}, &api.Error{Code: api.CodeNotFound, Message: "there is no module " + focus}
		}
		related = layered.Neighbourhood(edges, focus, focusDistance)
		edges = slices.DeleteFunc(edges, func(e layered.Edge) bool { return !related[e.From] || !related[e.To] })
	}
	var matches []*graphRow
	for _, m := range graph.Modules {
		if (focus == "" || related[m.Module]) && matchesSearch(search, append([]string{m.Module}, m.Provides...)...) {
			matches = append(matches, modules[m.Module])
		}
	}
	if search != "" {
		edges = slices.DeleteFunc(edges, func(e layered.Edge) bool { return !matchesSearch(search, e.From) && !matchesSearch(search, e.To) })
	}
	picture := layered.Draw(edges, func(name string) bool { return name == focus || modules[name] == nil || modules[name].Tone == toneBad })
	vertices := make([]graphVertex, len(picture.Boxes))
	for i, box := range picture.Boxes {
		vertices[i] = labelBox(box, modules[box.Name], focus)
	}
	rows, pages, err := paginate(r, matches)
	return page{template: "graph", Title: "Dependency graph", Data: struct {
		layered.Picture
		Vertices []graphVertex // one per box
		Cycles   [][]string
		Rows     []*graphRow
		Pager    pager
	}{picture, vertices, graph.Cycles, rows, pages}}, err
}

// indexGraph returns the modules by name, and an edge to each provider. A requirement that no module provides
// leads to a vertex named after the provision.
func indexGraph(graph api.GraphOut, problems []api.ModuleSummary) (map[string]*graphRow, []layered.Edge) {
	modules := map[string]*graphRow{}
	for _, m := range graph.Modules {
		modules[m.Module] = &graphRow{GraphModule: m, Tone: toneIdle}
		if len(m.Nodes) > 0 {
			modules[m.Module].Tone = toneOK
		}
	}
	for _, problem := range problems {
		if m := modules[problem.Module]; m != nil {
			m.Tone = toneBad
		}
	}
	var edges []layered.Edge
	for _, e := range graph.Edges {
		if m := modules[e.Module]; m != nil {
			m.Requires = append(m.Requires, e)
		}
		if e.State == api.EdgeUnresolved && !e.Optional {
			edges = append(edges, layered.Edge{From: e.Module, To: e.Provision + "?"})
		}
		for _, provider := range e.Providers {
			if m := modules[provider]; m != nil {
				m.Dependents++
				edges = append(edges, layered.Edge{From: e.Module, To: provider, Dashed: e.Optional || e.State == api.EdgeAmbiguous})
			}
		}
	}
	return modules, edges
}

// maxLabelRunes is the length of the longest label that fits in a box.
const maxLabelRunes = 19

func labelBox(box layered.Box, module *graphRow, focus string) graphVertex {
	v := graphVertex{Label: truncate(box.Name, maxLabelRunes)}
	switch {
	case box.Collapsed > 0:
		return graphVertex{Label: count(box.Collapsed, "more module"), Note: "listed below", URL: "#list", Tone: toneIdle, Class: "missing"}
	case module == nil:
		v.Note, v.URL, v.Tone, v.Class = "no provider", "#list", toneBad, "missing"
		return v
	case module.Tone == toneBad:
		v.Note = "has a problem"
	case len(module.Nodes) == 0:
		v.Note = "not assigned"
	default:
		v.Note = "on " + count(len(module.Nodes), "node")
	}
	v.Tone, v.URL = module.Tone, "/graph?module="+url.QueryEscape(box.Name)
	if box.Name == focus {
		v.Class, v.URL = "focus", moduleURL(focus)
	}
	return v
}
