package dashboard

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// deploymentProgress is what the page of a [deployment] shows. Only Activity and Error come from the controller's memory.
type deploymentProgress struct {
	Module   string
	Exists   bool
	Stopped  bool
	State    string    // running, succeeded, failed or unknown
	Activity *taskStep // what the task is doing, or failed at
	Error    *api.Error
	Build    *api.Build
	Log      string
	Release  *api.Release
	Answer   answer
	Again    string // the action that repeats the deployment
}

// answer is the result of requesting a deployed module's page.
type answer struct {
	URL     string // set once it has answered
	Failure string // why it has not
	Notes   []string
	isFinal bool
}

// probeTimeout limits one request for a deployed module's page.
const probeTimeout = 5 * time.Second

func serveProgress(r *request, w http.ResponseWriter) error {
	var last answer // a stream stops asking once it has one
	return live(func(r *request) (page, error) {
		p, err := r.loadDeployment()
		if err == nil && p.Release != nil && p.Release.State == api.ReleaseSucceeded {
			if p.Stopped {
				last = answer{isFinal: true, Notes: []string{"It is stopped, and runs this version once you start it."}}
			} else if !last.isFinal {
				last, err = r.requestAnswer()
			}
			if p.Answer = last; last.isFinal {
				p.State = "succeeded"
			} else if time.Since(p.Release.Finished) > apiclient.AnswerTimeout {
				p.State = "failed"
			}
		}
		return page{template: "progress", Title: "Deploy " + p.Module, Data: p}, err
	})(r, w)
}

func (r *request) loadDeployment() (p deploymentProgress, err error) {
	// The task is read first. If it has ended, the stored records are then complete.
	running, isKnown := r.findTask(r.Query("task"))
	isKnown = isKnown && running.Back.Label == r.module()
	p = deploymentProgress{Module: r.module(), State: "running", Again: r.againURL()}
	m, err := call(r, api.ModuleShow, api.ModuleRef{Module: p.Module})
	p.Stopped = m.Replicas.Stopped
	if p.Exists = err == nil; err != nil && (!hasCode(err, api.CodeNotFound) || r.Query("again") == "") { // a launch starts without a module
		return p, err
	}
	if p.Release, err = r.findDeploymentRelease(); err != nil {
		return p, err
	}
	if isKnown && (!running.Ended || running.Error != nil) {
		if p.Release, p.Error = nil, running.Error; len(running.Steps) > 0 {
			p.Activity = &running.Steps[len(running.Steps)-1]
		}
	}
	switch {
	case p.Error != nil, p.Release != nil && p.Release.Done() && p.Release.State != api.ReleaseSucceeded:
		p.State = "failed"
	case p.Release == nil && (!isKnown || running.Ended):
		p.State = "unknown"
	}
	return p, r.loadDeploymentBuild(&p)
}

// againURL returns the action that repeats a deployment, if the operator may use it.
func (r *request) againURL() string {
	form, _, _ := strings.Cut(r.Query("again"), "?")
	switch {
	case form == newRepositoryPath && r.CanEverywhere(api.RepositoryAdd.Action),
		(form == newImagePath || form == newComposePath) && r.CanEverywhere(api.SnapshotPut.Action):
		return r.Query("again")
	case r.Can(api.ReleaseStart.Action):
		return moduleURL(r.module()) + "/deploy"
	}
	return ""
}

func (r *request) findDeploymentRelease() (*api.Release, error) {
	releases, err := r.recentReleases(r.module())
	for _, listed := range releases {
		if listed.Reason == deploymentReason(r.Query("id")) {
			release, err := call(r, api.ReleaseWatch, api.ReleaseWatchIn{ID: listed.ID, After: -1})
			return &release, err
		}
	}
	return nil, err
}

// loadDeploymentBuild finds the newest build between the start of the deployment and its release.
func (r *request) loadDeploymentBuild(p *deploymentProgress) error {
	builds, err := r.recentBuilds(p.Module)
	i := slices.IndexFunc(builds, func(b api.Build) bool {
		return b.ID == r.Query("built") || p.Release == nil || !b.Requested.After(p.Release.Created)
	})
	if i < 0 || builds[i].ID == r.Query("built") {
		return err
	}
	shown, err := call(r, api.BuildShow, api.BuildShowIn{ID: builds[i].ID})
	if p.Build, p.Log = &shown.Build, shown.Log; err == nil && !p.Build.Started.IsZero() && p.Build.Ended.IsZero() {
		p.Log, _, err = r.readBuildProgress(p.Build.ID)
	}
	return err
}

// requestAnswer requests the module's page through an ingress.
func (r *request) requestAnswer() (answer, error) {
	probe, err := apiclient.NewProbe(r.ctx, launchCaller{r}, r.module(), r.Query("address"), false)
	switch {
	case hasCode(err, api.CodeForbidden):
		return answer{isFinal: true, Notes: []string{"Your role cannot read the routes, so the address was not checked."}}, nil
	case err != nil:
		return answer{}, err
	case probe == nil:
		return answer{isFinal: true, Notes: []string{"It has no route, so there is no address to open."}}, nil
	}
	defer probe.Close()
	ctx, cancel := context.WithTimeout(r.ctx, probeTimeout)
	defer cancel()
	if failure := probe.Request(ctx); failure != nil {
		return answer{Failure: failure.Error()}, nil //nolint:nilerr // the page shows it
	}
	return answer{URL: probe.URL, Notes: accessNotes(probe.Route), isFinal: true}, nil
}

// accessNotes lists what a browser may still need in order to open a route.
func accessNotes(route api.Route) []string {
	notes := []string{"It has answered through the ingress. The DNS record of " + route.Host + " must point there."}
	if strings.HasSuffix(route.Host, ".localhost") {
		notes = []string{"This name works only on the node itself. A default domain gives modules public names."}
	}
	if route.Protected {
		notes = append(notes, "The route has a password, so only the ingress has answered.")
	}
	if route.Certificate == api.CertificateFromMesh {
		notes = append(notes, "Its certificate is from the mesh's own CA, so a browser warns. ACME gets one that browsers trust.")
	}
	return notes
}
