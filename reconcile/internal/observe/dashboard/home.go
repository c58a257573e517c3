package dashboard

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
)

// tile is a count that also filters a list.
type tile struct {
	Label, URL string
	Tone       tone
	Count      int
	Current    bool
}

// filterTile returns a tile that sets a parameter, or clears it if it is already set.
func (r *request) filterTile(parameter, value, label string, totals map[string]int) tile {
	t := tile{Label: label, Tone: toneOf(value), Count: totals[value], URL: r.Link(parameter, value), Current: r.Query(parameter) == value}
	if t.Current {
		t.URL = r.Link(parameter, "")
	}
	return t
}

var errEmptyMesh = errors.New("the mesh has no application")

// serveHome opens an empty mesh on the form for a new application.
func serveHome(r *request, w http.ResponseWriter) error {
	err := live(homePage)(r, w)
	if errors.Is(err, errEmptyMesh) {
		r.redirect(w, newRepositoryPath)
		return nil
	}
	return err
}

// isArriving reports whether the operator has just opened the dashboard, as opposed to following one of its links.
func (r *request) isArriving() bool {
	from, err := url.Parse(r.http.Referer())
	return !r.wantsStream() && r.http.URL.RawQuery == "" && (err != nil || from.Host != r.http.Host || strings.HasPrefix(from.Path, "/signin"))
}

// hasOnlyOwnModules reports whether every module is part of Mesh, or came with it and does not run.
func hasOnlyOwnModules(out api.ModuleOverviewOut) bool {
	return out.Total == len(out.Modules) && !slices.ContainsFunc(out.Modules, func(m api.ModuleSummary) bool {
		return !ownmodules.Has(m.Module) && (!m.Included || len(m.Replicas.Nodes) > 0)
	})
}

// moduleGroup is a part of the home page's list.
type moduleGroup struct {
	ID, Title string
	Modules   []api.ModuleSummary
}

// groupModules separates the modules that came with Mesh from the operator's own, unless they have a problem.
func groupModules(modules []api.ModuleSummary) []moduleGroup {
	first, last := moduleGroup{ID: "own"}, moduleGroup{ID: "included", Title: "Included with Mesh"}
	for _, m := range modules {
		if m.Included && m.Health != api.HealthProblem {
			last.Modules = append(last.Modules, m)
		} else {
			first.Modules = append(first.Modules, m)
		}
	}
	return slices.DeleteFunc([]moduleGroup{first, last}, func(g moduleGroup) bool { return len(g.Modules) == 0 })
}

func homePage(r *request) (page, error) {
	window, err := r.window()
	if err != nil {
		return page{}, err
	}
	in := api.ModuleOverviewIn{Page: window, Search: r.Query("q"), Health: r.Query("health"), Environment: r.Query("environment"), IncludedLast: true}
	in.HideUnused = in.Search == "" && r.Query("all") == ""
	out, err := call(r, api.ModuleOverview, in)
	canLaunch := r.Can(api.RepositoryAdd.Action)
	if err == nil && canLaunch && r.isArriving() && hasOnlyOwnModules(out) {
		return page{}, errEmptyMesh
	}
	return page{template: "home", Title: "Modules", Data: struct {
		api.ModuleOverviewOut
		Headline            string
		Filtered, CanLaunch bool
		Groups              []moduleGroup
		Tiles               []tile
		Pager               pager
	}{
		out, headline(out.Totals), in.Search+in.Health+in.Environment != "" || window.Offset > 0, canLaunch, groupModules(out.Modules),
		[]tile{
			r.filterTile("health", api.HealthProblem, "Problems", out.Totals),
			r.filterTile("health", api.HealthProgressing, "In progress", out.Totals),
			r.filterTile("health", api.HealthBehind, "Behind", out.Totals),
			r.filterTile("health", api.HealthLive, "Live", out.Totals),
			r.filterTile("health", api.HealthIdle, "Idle", out.Totals),
		},
		r.countedPager(window, len(out.Modules), out.Total),
	}}, err
}

// headline answers "did my change go out?" for all modules at once.
func headline(totals map[string]int) string {
	switch {
	case totals[api.HealthProblem] > 0:
		return count(totals[api.HealthProblem], "module") + " with a problem"
	case totals[api.HealthProgressing] > 0:
		return count(totals[api.HealthProgressing], "change") + " in progress"
	case totals[api.HealthBehind] > 0:
		return count(totals[api.HealthBehind], "module") + " waiting to be built or deployed"
	case totals[api.HealthLive] > 0:
		return "Every deployed module runs its newest commit"
	}
	return "Nothing is running"
}
