package releases

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/isolation"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// authorizePlacement checks the permission to change a module's placement. Changing only the number of replicas of an
// existing placement is part of releasing the module.
func authorizePlacement(ctx context.Context, c *extension.MethodContext, action string, place *api.PlaceIn) error {
	if place == nil {
		return nil
	}
	pool := cmp.Or(place.Pool, "default")
	onlyCount := reflect.DeepEqual(*place, api.PlaceIn{Module: place.Module, Pool: place.Pool, Tenant: place.Tenant, Replicas: place.Replicas})
	if onlyCount && (place.Replicas == nil || *place.Replicas > 0) { // zero would remove the placement
		if placed, err := capacity.HasReplicas(ctx, c.Store, place.Module, pool, place.Tenant); err != nil || placed {
			return err
		}
	}
	if onlyCount && pool == "default" && place.Tenant == "" {
		allowed, err := mayPlaceFirst(ctx, c, action, place.Module)
		if err != nil {
			return err
		}
		if allowed {
			return nil
		}
	}
	resources := []extension.Resource{{Type: "pool", ID: pool}, {Type: "module", ID: place.Module}}
	if place.Tenant != "" {
		resources = append(resources, extension.Resource{Type: "tenant", ID: place.Tenant})
	}
	return c.IAM.Decide(ctx, c.Caller, action, append(resources, inventory.ShareResources(place.Shares)...)...)
}

// mayPlaceFirst reports whether permission on a module suffices to give it the default placement. That is so if no
// administrator has chosen its nodes, nor pools or tenants for the caller, whose quotas it would escape.
func mayPlaceFirst(ctx context.Context, c *extension.MethodContext, action, module string) (bool, error) {
	scopes, err := c.Scopes(ctx, action)
	if err != nil {
		return false, err
	}
	if scope := scopes[action]; !scope.Module(module) || isGrantedOn(scope, "pool", "tenant") {
		return false, nil
	}
	return capacity.IsUnplaced(ctx, c.Store, module)
}

// isGrantedOn reports whether one of a scope's roles is limited to a resource of the given kinds.
func isGrantedOn(scope extension.Scope, kinds ...string) bool {
	return slices.ContainsFunc(scope.Granted, func(granted string) bool {
		kind, _, _ := strings.Cut(granted, "/")
		return slices.Contains(kinds, kind)
	})
}

// authorizeRelease checks a permission on a release's module, and returns the caller's scope. A push or an unknown ID
// requires it for the whole mesh. The error does not name the module.
func authorizeRelease(ctx context.Context, c *extension.MethodContext, action string, id int64) (extension.Scope, error) {
	scopes, err := c.Scopes(ctx, action)
	if err != nil {
		return extension.Scope{}, err
	}
	status, err := loadStatus(ctx, c.Store, id)
	if !scopes[action].Module(status.Module) {
		err = extension.Forbidden(c.Caller, action)
	}
	return scopes[action], err
}

// authorizeNodes checks that the release cannot give the caller root on a node outside its scope.
func (p *planned) authorizeNodes(ctx context.Context, c *extension.MethodContext) error {
	if !c.Scope.Limited {
		return nil
	}
	for _, node := range slices.DeleteFunc(p.changedNodes(), c.Scope.Node) {
		reason, err := p.whyNodeIsNeeded(ctx, c.Tx, c.Scope, node)
		if err != nil {
			return err
		}
		if reason != "" {
			return &api.Error{
				Code:    api.CodeForbidden,
				Message: fmt.Sprintf("%s lacks permission %s on node/%s: %s", c.Caller.Name, api.ReleaseStart.Action, node, reason),
				Remedy:  "ask an administrator to release it, or for a role on the module's nodes",
			}
		}
	}
	return nil
}

// changedNodes returns the module's nodes before and after the release, and those that get a new dependency.
func (p *planned) changedNodes() []string {
	nodes := slices.Concat(sortedKeys(p.versions.Before), sortedKeys(p.versions.After))
	for _, step := range p.steps {
		if step.Install {
			nodes = append(nodes, step.Node)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// whyNodeIsNeeded explains why a caller needs permission on a node for this release, or returns "" if its permission
// on the module is enough.
func (p *planned) whyNodeIsNeeded(ctx context.Context, q extension.Queryer, scope extension.Scope, node string) (string, error) {
	if isGrantedOn(scope, "node", "label") {
		return "its role is limited to other nodes", nil
	}
	if slices.ContainsFunc(p.steps, func(s step) bool { return s.Install && s.Node == node && s.Module != p.Module }) {
		return "the release would install a dependency there", nil
	}
	after, stays := p.versions.After[node]
	if !stays {
		return "", nil
	}
	if p.Kind == api.ReleaseScale {
		if ahead, err := releasesAhead(ctx, q, p.release); err != nil || len(ahead) > 0 {
			return "an unfinished release may change the version that it would scale", err
		}
	}
	applied, err := appliedVersions(ctx, q, p.Module, node)
	if before, ran := p.versions.Before[node]; ran {
		applied = append(applied, before)
	}
	if err != nil || slices.ContainsFunc(applied, func(v parts.Version) bool { return v.Digest() == after.Digest() }) {
		return "", err
	}
	return p.describePrivileges(ctx, q, node)
}

// describePrivileges lists what the module's new version on a node uses beyond an unprivileged container, or
// returns "".
func (p *planned) describePrivileges(ctx context.Context, q extension.Queryer, node string) (string, error) {
	version := p.versions.After[node]
	manifests, err := inventory.Documents(ctx, q, []string{version.Manifest, p.Previous})
	manifest, found := manifests[version.Manifest]
	if err != nil || !found {
		return "the version's manifest is unknown", err
	}
	uses := defaultPortUses(manifest, version.Settings)
	for _, resource := range p.Targets[node].State.ResourcesOf(p.Module) {
		resource.ID = strings.TrimPrefix(resource.ID, p.Module+"/")
		uses = append(uses, isolation.ExpandedUses(resource)...)
	}
	newest, err := inventory.Manifests(ctx, q)
	if err != nil {
		return "", err
	}
	change := isolation.Change{Previous: manifests[p.Previous], Next: manifest}
	for _, built := range newest {
		change.Built = append(change.Built, built.Document)
	}
	places := change.Refused(uses...)
	if len(places) == 0 {
		return "", nil
	}
	return "this version uses " + strings.Join(places, ", "), nil
}

// defaultPortUses reports the host ports that the module's author chose, through the default of a setting.
func defaultPortUses(manifest schema.Manifest, settings map[string]string) (uses []isolation.Use) {
	for _, resource := range manifest.Resources {
		for _, port := range resource.Ports {
			if _, given := settings[port.HostSetting]; port.HostSetting != "" && !given {
				uses = append(uses, isolation.Use{Place: "the default host port of the setting " + port.HostSetting, Permission: isolation.HostPorts})
			}
		}
	}
	return uses
}
