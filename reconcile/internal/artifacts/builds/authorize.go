package builds

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/isolation"
	"github.com/mesh-control/mesh/schema"
)

// repositoryOrSnapshot requires permission on a repository or, if that is a snapshot, on the only module that it holds.
var repositoryOrSnapshot = extension.Options{Resources: extension.OnAll(func(in api.RepositoryRef) []extension.Resource {
	if module := upload.ModuleOf(in.URL); module != "" {
		return []extension.Resource{{Type: "module", ID: module}}
	}
	return []extension.Resource{{Type: "repository", ID: in.URL}}
}, "repository", "module")}

// authorizeUpload refuses a snapshot with which a limited operator would reach beyond its module. A release checks this
// too, but that is too late: the build alone offers its provisions to other modules, and anyone's push delivers it.
func authorizeUpload(ctx context.Context, c *extension.MethodContext, module *schema.Module) error {
	if !c.Scope.Limited {
		return nil
	}
	var sources, nodes []string
	err := c.Tx.QueryRow(ctx, `
SELECT ARRAY(SELECT url FROM catalogue.sources JOIN catalogue.repositories r ON r.id = repository_id WHERE module = $1 AND holder AND NOT r.removed),
  ARRAY(SELECT node FROM mesh.assignments WHERE module = $1)`, module.Name).Scan(&sources, &nodes)
	if err != nil {
		return fmt.Errorf("look up the source and the nodes of %s: %w", module.Name, err)
	}
	if len(sources) > 0 && upload.ModuleOf(sources[0]) != module.Name {
		return &api.Error{
			Code:    api.CodeForbidden,
			Message: fmt.Sprintf("%s comes from %s, and %s may not change its source", module.Name, sources[0], c.Caller.Name),
			Remedy:  "commit and push there, then run mesh deploy " + module.Name,
		}
	}
	if len(nodes) > 0 && len(slices.DeleteFunc(nodes, c.Scope.Node)) == 0 {
		return nil
	}
	places, err := listPrivileges(ctx, c.Tx, module)
	if err != nil {
		return err
	}
	if len(places) == 0 {
		return nil
	}
	return &api.Error{
		Code: api.CodeForbidden,
		Message: fmt.Sprintf("%s lacks permission %s on the nodes of %s: this version uses %s",
			c.Caller.Name, api.SnapshotPut.Action, module.Name, strings.Join(places, ", ")),
		Remedy: "ask an administrator to deploy it, or for a role on the module's nodes",
	}
}

// listPrivileges returns what an uploaded module would use beyond an unprivileged container. Its Compose file has not been
// expanded yet, but can use only what has been granted.
func listPrivileges(ctx context.Context, q inventory.Queryer, module *schema.Module) ([]string, error) {
	mesh, err := inventory.MeshOf(ctx, q, "")
	if err != nil {
		return nil, err
	}
	change := isolation.Change{Previous: mesh.Manifests[module.Name].Document, Next: schema.Manifest{
		Module: module.Name, Provides: module.Provides, Requires: module.Requires, Claims: module.Claims,
		Resources: module.Resources, Secrets: module.Secrets, OwnSecrets: module.OwnSecrets,
	}}
	for _, built := range mesh.Manifests {
		change.Built = append(change.Built, built.Document)
	}
	places := append(change.Refused(), change.NewNetworks()...)
	for _, grant := range mesh.Granted[module.Name] {
		if !strings.HasPrefix(grant, "network:") {
			places = append(places, "the grant "+grant)
		}
	}
	return places, nil
}
