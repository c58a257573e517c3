package dashboard

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

// moduleHeader is the part that all tabs of a module share.
type moduleHeader struct {
	api.ModuleDetail
	Tabs, Actions []link
}

func (r *request) loadModule(tab string) (moduleHeader, error) {
	m, err := call(r, api.ModuleShow, api.ModuleRef{Module: r.module()})
	if err != nil {
		return moduleHeader{}, err
	}
	base, deployed := moduleURL(m.Module), m.Deployed != nil
	buildable := m.Manifest != "" || r.Can(api.BuildRequest.Action)
	header := moduleHeader{
		ModuleDetail: m,
		Tabs: allowedLinks(
			link{Label: "Overview", URL: base, allowed: true},
			link{Label: "Releases", URL: base + "/releases", allowed: r.Can(api.ReleaseList.Action)},
			link{Label: "Jobs", URL: base + "/jobs", allowed: r.Can(api.JobList.Action)},
			link{Label: "Metrics", URL: base + "/metrics", allowed: r.Can(api.UsageModule.Action)},
			link{Label: "Logs", URL: base + "/logs", allowed: r.Can(api.ResourceLogs.Action)},
			link{Label: "Terminal", URL: base + "/terminal", allowed: r.terminalPermission() != ""},
			link{Label: "Domains", URL: base + "/domains", allowed: r.Can(api.DomainList.Action)},
			link{Label: "Data", URL: base + "/data", allowed: r.Can(api.BackupList.Action)},
			link{Label: "Settings", URL: base + "/settings", allowed: true},
		),
		Actions: allowedLinks(
			link{Label: "Cancel build", URL: base + "/cancel-build", allowed: r.Can(api.BuildCancel.Action) && isBuilding(m.ModuleSummary)},
			link{Label: "Cancel release", URL: base + "/cancel-release", allowed: r.Can(api.ReleaseCancel.Action) && isReleasing(m.ModuleSummary)},
			link{Label: "Start", URL: base + "/start", allowed: r.Can(api.ReleaseStart.Action) && m.Replicas.Stopped},
			link{Label: "Stop", URL: base + "/stop", allowed: r.Can(api.ReleaseStart.Action) && deployed && !m.Replicas.Stopped},
			link{Label: "Restart", URL: base + "/restart", allowed: r.Can(api.ResourceRestart.Action) && deployed && !m.Replicas.Stopped},
			link{Label: "Scale", URL: base + "/scale", allowed: r.Can(api.ReleaseStart.Action) && isScalable(m)},
			link{Label: "Roll back", URL: base + "/rollback", allowed: r.Can(api.ReleaseStart.Action) && deployed},
			link{Label: "Build", URL: base + "/build", allowed: r.Can(api.BuildRequest.Action)},
			link{Label: "Deploy", URL: base + "/deploy", allowed: r.Can(api.ReleaseStart.Action) && buildable, Current: true},
		),
	}
	for i := range header.Tabs {
		header.Tabs[i].Current = header.Tabs[i].Label == tab
	}
	if m.HeldBy != nil {
		err = header.showDataChange(r)
	}
	return header, err
}

// showDataChange names the import, restore or move that holds the module, instead of the releases with which it stops and starts it.
// It withdraws the actions, which would be refused or have to wait.
func (h *moduleHeader) showDataChange(r *request) error {
	run, err := callIfAllowed(r, api.BackupRunShow, *h.HeldBy)
	if err != nil {
		return err
	}
	h.Health = api.HealthProgressing
	h.Summary = "a change of its data is in progress"
	h.Actions = nil
	if run.ID != "" {
		h.Summary = "the " + run.DescribeKind() + " of " + run.Module + " is in progress"
		h.Actions = []link{{Label: "Show the " + run.DescribeKind(), URL: backupRunURL(run), Current: true}}
	}
	return nil
}

// backToTab returns a link to a tab of the module in the path.
func (r *request) backToTab(tab string) link {
	return link{Label: r.module(), URL: moduleURL(r.module()) + "/" + strings.ToLower(tab)}
}

// Version describes a manifest by the commit that it was built from, if that is known.
func (h moduleHeader) Version(manifest string) api.Version {
	return api.Version{Manifest: manifest, Commit: h.Versions[manifest]}
}

// Address returns the route that a visitor is most likely to use, or nil. That is the shortest one that is no redirect, since default
// host names are usually longer than a team's own.
func (h moduleHeader) Address() *api.Route {
	served := slices.DeleteFunc(slices.Clone(h.Routes), func(r api.Route) bool { return r.Redirect != "" })
	if len(served) == 0 {
		return nil
	}
	return new(slices.MinFunc(served, func(a, b api.Route) int { return cmp.Or(len(a.Path)-len(b.Path), len(a.Host)-len(b.Host)) }))
}

// replicaRow is a replica with the resource use of its containers and services.
type replicaRow struct {
	api.Replica
	Measured    bool
	CPU, Memory int64
}

func modulePage(r *request) (page, error) {
	header, err := r.loadModule("Overview")
	if err != nil {
		return page{}, err
	}
	usage, err := callIfAllowed(r, api.UsageWorkloads, api.WorkloadUsageIn{Module: header.Module})
	if err != nil {
		return page{}, err
	}
	replicas, pages, err := paginate(r, unreadyFirst(header.Replicas.Nodes))
	if err != nil {
		return page{}, err
	}
	rows := make([]replicaRow, len(replicas))
	for i, replica := range replicas {
		rows[i].Replica = replica
		for _, w := range usage.Workloads {
			if w.Node == replica.Node && w.Used.Memory != nil {
				rows[i].Measured = true
				rows[i].CPU += valueOrZero(w.Used.CPU)
				rows[i].Memory += *w.Used.Memory
			}
		}
	}
	return page{template: "module", Title: header.Module, Data: struct {
		moduleHeader
		Rows        []replicaRow
		ProcessRows []processRow
		Pager       pager
		Remedies    []link
	}{header, rows, processRows(replicas, header.Resources, usage.Workloads), pages, r.remedies(header.ModuleSummary)}}, nil
}

func releasesPage(r *request) (page, error) {
	window, err := r.window()
	if err != nil {
		return page{}, err
	}
	header, err := r.loadModule("Releases")
	if err != nil {
		return page{}, err
	}
	list, err := call(r, api.ReleaseList, api.ReleaseListIn{Module: header.Module, Offset: window.Offset, Limit: window.Limit})
	return page{template: "releases", Title: "Releases of " + header.Module, Data: struct {
		moduleHeader
		Releases []api.Release
		Pager    pager
	}{header, list.Releases, r.openPager(window, len(list.Releases), list.More)}}, err
}

func releasePage(r *request) (page, error) {
	id, err := strconv.ParseInt(r.http.PathValue("release"), 10, 64)
	if err != nil {
		return page{}, errNoPage
	}
	header, err := r.loadModule("Releases")
	if err != nil {
		return page{}, err
	}
	release, err := call(r, api.ReleaseWatch, api.ReleaseWatchIn{ID: id, After: -1}) // every revision is later, so the call does not wait
	if err == nil && release.Module != "" && release.Module != header.Module {
		err = errNoPage
	}
	release.Steps = api.LabelSteps(release.Steps, release.Kind, release.Reason)
	return page{template: "release", Title: release.Name(), Data: struct {
		moduleHeader
		Shown api.Release
	}{header, release}}, err
}

func jobsPage(r *request) (page, error) {
	header, err := r.loadModule("Jobs")
	if err != nil {
		return page{}, err
	}
	jobs, err := call(r, api.JobList, api.JobListIn{Module: header.Module})
	if err != nil {
		return page{}, err
	}
	all, err := call(r, api.JobRuns, api.JobRunsIn{Module: header.Module, Limit: api.MaxPageSize})
	if err != nil {
		return page{}, err
	}
	runs, pages, err := paginate(r, all.Runs)
	return page{template: "jobs", Title: "Jobs of " + header.Module, Data: struct {
		moduleHeader
		Jobs  []api.Job
		Runs  []api.JobRun
		Pager pager
	}{header, jobs.Jobs, runs, pages}}, err
}

func runPage(r *request) (page, error) {
	header, err := r.loadModule("Jobs")
	if err != nil {
		return page{}, err
	}
	log, err := call(r, api.JobLog, api.JobLogIn{Module: header.Module, ID: r.http.PathValue("run")})
	return page{template: "run", Title: "Job " + log.Run.Job + " of " + header.Module, Data: struct {
		moduleHeader
		Output api.JobLogOut
	}{header, log}}, err
}

// maxListedNames is the length above which a list of names is replaced by a count.
const maxListedNames = 5

func listNodes(nodes []string) string {
	if len(nodes) > maxListedNames {
		return count(len(nodes), "node")
	}
	return strings.Join(slices.Sorted(slices.Values(nodes)), ", ")
}

func valueOrZero(n *int64) int64 {
	if n == nil {
		return 0
	}
	return *n
}
