package dashboard

import (
	"bytes"
	"compress/gzip"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// launchDraft is a project as a builder has read it, compared with the module that has its name.
type launchDraft struct {
	*schema.Proposal
	api.LaunchComparison
	source api.LaunchIn // has the repository, if there is one
	origin string       // of the snapshot, if there is one
	grants []string     // the access to the node that the project needs
}

func (r *request) draftLaunch(in api.InspectIn) (*launchDraft, error) {
	found, err := in.Await(r.ctx, launchCaller{r}, func() {})
	if err != nil {
		return nil, err
	}
	if found.Refusal != nil {
		return nil, found.Refusal
	}
	module := found.Proposal.Module
	d := &launchDraft{
		Proposal: found.Proposal, origin: found.Origin, grants: compose.NeededGrants(inspection.Manifest(module)),
		source: api.LaunchIn{Module: module.Name, Repository: found.Repository, Ref: found.Ref, Credential: in.Credential},
	}
	d.LaunchComparison, err = call(r, api.LaunchCompare, api.LaunchCompareIn{
		Module: module.Name, Repository: found.Repository, Origin: found.Origin, Compose: module.Compose != nil, Grants: d.grants, Variables: d.Missing,
	})
	d.Missing = slices.DeleteFunc(d.Missing, func(name string) bool { return slices.Contains(d.Set, name) })
	return d, err
}

func (d *launchDraft) describeSource() string {
	if d.origin != "" {
		return "a snapshot of " + d.origin + ", with " + count(len(d.Snapshot), "file")
	}
	return strings.TrimSuffix(d.source.Repository+" at "+d.source.Ref, " at ")
}

// actions returns the permissions that the launch needs.
func (d *launchDraft) actions() []string {
	actions := []string{api.RepositoryRefresh.Action, api.BuildRequest.Action, api.PlacementPut.Action, api.ReleaseStart.Action}
	if len(d.Snapshot)+len(d.Files) > 0 {
		actions = append(actions, api.SnapshotPut.Action)
	}
	if len(d.Config)+len(d.Missing) > 0 {
		actions = append(actions, api.ConfigChange.Action)
	}
	if len(d.Lacking)+len(d.Stale) > 0 {
		actions = append(actions, api.ModuleGrantChange.Action)
	}
	if d.Replaces != "" {
		actions = append(actions, api.ModuleAccept.Action, api.RepositoryRemove.Action)
	}
	return actions
}

// prepare uploads the draft's snapshot, if it has one, and returns the request that launches it. The operator has answered every
// one of [launchQuestions].
func (d *launchDraft) prepare(r *request, answers url.Values) (in api.LaunchIn, err error) {
	in = d.source
	in.TakeOver, in.Grant, in.Revoke, in.Config = d.Replaces != "", d.Lacking, d.Stale, map[string]string{}
	maps.Copy(in.Config, d.Config)
	for _, name := range d.Missing {
		in.Config[name] = variableValue(name, answers.Get(variableQuestion+name))
	}
	if d.origin != "" {
		in.Snapshot, err = d.uploadSnapshot(r)
		return in, err
	}
	in.Files = map[string]string{}
	for name, content := range d.Files {
		in.Files[name] = string(content)
	}
	return in, nil
}

// uploadSnapshot needs only one part, because the files came from a form.
func (d *launchDraft) uploadSnapshot(r *request) (digest string, _ error) {
	var entries []archive.Entry
	for name, content := range d.Snapshot {
		entries = append(entries, archive.Text(name, string(content)))
	}
	var packed bytes.Buffer
	zipper := gzip.NewWriter(&packed)
	if err := errors.Join(archive.PackContext(zipper, entries), zipper.Close()); err != nil {
		return "", err
	}
	stored, err := call(r, api.SnapshotPut, api.SnapshotPart{
		Module: d.Module.Name, Origin: d.origin, Digest: schema.Digest(packed.Bytes()), Data: packed.Bytes(), Last: true,
	})
	return stored.Digest, err
}
