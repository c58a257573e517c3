package dashboard

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// deploymentProgress is what the page of a deploy or launch shows.
type deploymentProgress struct {
	Module   string
	Exists   bool
	Stopped  bool
	State    string        // that of the operation, unless the module has yet to answer; unknown if there is none
	Activity *progressStep // the current or failed step, before the release
	Error    *api.Error
	Notes    []string
	finished time.Time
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
		if err == nil && p.State == string(api.OperationSucceeded) {
			if p.Stopped {
				last = answer{isFinal: true, Notes: []string{"It is stopped, and runs this version once you start it."}}
			} else if !last.isFinal {
				last, err = r.requestAnswer()
			}
			switch p.Answer = last; {
			case last.isFinal:
			case time.Since(p.finished) > apiclient.AnswerTimeout:
				p.State = string(api.OperationFailed)
			default:
				p.State = string(api.OperationRunning)
			}
		}
		return page{template: "progress", Title: "Deploy " + p.Module, Data: p}, err
	})(r, w)
}

func (r *request) loadDeployment() (p deploymentProgress, err error) {
	p = deploymentProgress{Module: r.module(), State: "unknown", Again: r.againURL()}
	op, err := r.findDeploy()
	if err != nil {
		return p, err
	}
	m, err := call(r, api.ModuleShow, api.ModuleRef{Module: p.Module})
	p.Exists, p.Stopped = err == nil, m.Replicas.Stopped
	if op == nil {
		return p, err
	}
	if err != nil && !api.HasCode(err, api.CodeNotFound) { // a launch starts without a module, and a removal can overrule a deploy
		return p, err
	}
	p.State, p.Error, p.Notes, p.finished = string(op.State), op.Error, op.Notes, op.Finished
	if err := r.loadDeploymentBuild(&p, op.Builds); err != nil {
		return p, err
	}
	if len(op.Releases) > 0 {
		return p, r.loadDeploymentRelease(&p, op.Releases[0])
	}
	if op.State != api.OperationSucceeded {
		p.Activity = &progressStep{link{Label: cmp.Or(op.Message, stepLabels[op.Step])}, progressTone(p.State)}
		if op.Step == api.DeployBuild && p.Build != nil {
			p.Activity.link = link{Label: "building " + cmp.Or(p.Build.Module, p.Module), URL: "/builds/" + p.Build.ID}
		}
	}
	return p, nil
}

// findDeploy returns the operation in the URL, or else the module's newest deploy or launch, or nil.
func (r *request) findDeploy() (*api.Operation, error) {
	id, err := r.id("operation")
	if err != nil {
		return nil, err
	}
	if id == 0 {
		list, err := callIfAllowed(r, api.OperationList, api.OperationListIn{Module: r.module()})
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(list.Operations, isDeploy); i >= 0 {
			return &list.Operations[i], nil
		}
		return nil, nil
	}
	op, err := call(r, api.OperationWatch, api.OperationWatchIn{ID: id})
	if err != nil {
		return nil, err
	}
	if op.Module != r.module() || !isDeploy(op) {
		return nil, errNoPage
	}
	return &op, nil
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

func (r *request) loadDeploymentRelease(p *deploymentProgress, id int64) error {
	release, err := callIfAllowed(r, api.ReleaseWatch, api.ReleaseWatchIn{ID: id, After: -1})
	if err != nil && !api.HasCode(err, api.CodeNotFound) { // a removal deletes releases and builds
		return err
	}
	if release.Module == p.Module {
		if p.Release = &release; p.Error != nil && p.Error.Reason == api.ReasonReleaseFailed {
			p.Error = nil // the release shows its own cause
		}
	}
	return nil
}

// loadDeploymentBuild shows the first build that is running or has failed, or else the first.
func (r *request) loadDeploymentBuild(p *deploymentProgress, ids []string) (err error) {
	for _, id := range ids {
		shown, err := callIfAllowed(r, api.BuildShow, api.BuildShowIn{ID: id})
		if err != nil && !api.HasCode(err, api.CodeNotFound) {
			return err
		}
		if shown.Build.ID == "" {
			continue
		}
		if p.Build == nil || (isBuilt(*p.Build) && !isBuilt(shown.Build)) {
			p.Build, p.Log = &shown.Build, shown.Log
		}
	}
	if p.Build != nil && !p.Build.Started.IsZero() && p.Build.Ended.IsZero() {
		p.Log, _, err = r.readBuildProgress(p.Build.ID)
	}
	return err
}

func isBuilt(b api.Build) bool {
	return b.State == string(schema.OutcomeBuilt) || b.State == string(schema.OutcomeUnchanged)
}

// requestAnswer requests the module's page through an ingress.
func (r *request) requestAnswer() (answer, error) {
	probe, err := apiclient.NewProbe(r.ctx, launchCaller{r}, r.module(), r.Query("address"), false)
	switch {
	case api.HasCode(err, api.CodeForbidden):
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
		notes = []string{"This name resolves only on the node, but anyone who reaches the ingress can request it. A default domain gives modules DNS names."}
	}
	if route.Protected {
		notes = append(notes, "The route has a password, so only the ingress has answered.")
	} else if route.Restricted || route.Auth != "" {
		notes = append(notes, "The route is protected, so the application itself may not have answered.")
	}
	if route.Certificate == api.CertificateFromMesh {
		notes = append(notes, "Its certificate is from the mesh's own CA, so a browser warns. ACME gets one that browsers trust.")
	}
	return notes
}
