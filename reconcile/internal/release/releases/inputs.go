package releases

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
)

// describeInputs adds to a plan what the release changes, in the user's terms.
func (p *planned) describeInputs(ctx context.Context, q extension.Queryer, plan *api.ReleasePlan) error {
	var digests []string
	for _, version := range slices.AppendSeq(slices.Collect(maps.Values(p.versions.Before)), maps.Values(p.versions.After)) {
		digests = append(digests, version.Manifest)
	}
	commits, err := builds.CommitsOfManifests(ctx, q, distinct(digests))
	if err != nil {
		return err
	}
	plan.Source = commits[p.Manifest]
	described := map[[2]string]bool{}
	for _, node := range sortedKeys(p.versions.After) {
		before, after := p.versions.baseline(node), p.versions.After[node]
		if pair := [2]string{before.Key(), after.Key()}; !described[pair] {
			described[pair] = true
			changes, err := p.compareVersions(ctx, q, commits, before, after)
			if err != nil {
				return err
			}
			plan.Inputs = append(plan.Inputs, changes...)
		}
	}
	plan.Inputs = distinct(append(plan.Inputs, p.compareDomains()...))
	if from, to := strings.Join(sortedKeys(p.versions.Before), ", "), strings.Join(plan.Nodes, ", "); from != to {
		plan.Inputs = append(plan.Inputs, api.InputChange{Input: api.InputPlacement, From: from, To: cmp.Or(to, "no node")})
	}
	if err := p.describeOverruled(ctx, q, plan); err != nil {
		return err
	}
	return p.warnAboutBuildVariables(ctx, q, plan)
}

// baseline returns the version with which a plan compares a node's new one. For a new replica that is another node's, without the
// settings that only stay on other nodes.
func (c versionChange) baseline(node string) parts.Version {
	if version, existed := c.Before[node]; existed {
		return version
	}
	version := c.Before.Pick()
	version.Settings = maps.Clone(version.Settings)
	maps.DeleteFunc(version.Settings, func(name, _ string) bool {
		_, isSet := c.After[node].Settings[name]
		return !isSet && hasSetting(c.After, name)
	})
	return version
}

// hasSetting reports whether any node has a value for the setting.
func hasSetting(v parts.Versions, name string) bool {
	for _, version := range v {
		if _, isSet := version.Settings[name]; isSet {
			return true
		}
	}
	return false
}

func (p *planned) compareVersions(
	ctx context.Context, q extension.Queryer, commits map[string]api.Commit, before, after parts.Version,
) (changes []api.InputChange, _ error) {
	switch from, to := commits[before.Manifest], commits[after.Manifest]; {
	case before.Manifest == after.Manifest:
	case from.Hash == to.Hash:
		changes = append(changes, api.InputChange{Input: api.InputSource, To: "another build of " + to.String()})
	default:
		changes = append(changes, api.InputChange{Input: api.InputSource, From: from.Label(), To: to.String()})
	}
	manifests, err := inventory.Documents(ctx, q, []string{before.Manifest, after.Manifest})
	if err != nil {
		return nil, err
	}
	changes = append(changes, compareImages(manifests[before.Manifest], manifests[after.Manifest])...)
	variables, err := p.compareConfigs(ctx, q, before.Config.Own, after.Config.Own)
	if err != nil {
		return nil, err
	}
	changes = append(changes, variables...)
	if before.Config.Previews != after.Config.Previews {
		changes = append(changes, api.InputChange{Input: api.InputConfig, To: "the variables of all previews have changed"})
	}
	return append(changes, compareNamed(api.InputSetting, before.Settings, after.Settings)...), nil
}

func (r *release) compareConfigs(ctx context.Context, q extension.Queryer, before, after int) ([]api.InputChange, error) {
	if before == after {
		return nil, nil
	}
	oldConfig, err := secrets.VariableIDs(ctx, q, r.Module, before)
	if err != nil {
		return nil, err
	}
	newConfig, err := secrets.VariableIDs(ctx, q, r.Module, after)
	if err != nil {
		return nil, err
	}
	return compareNamed(api.InputConfig, oldConfig, newConfig), nil
}

func (p *planned) compareDomains() []api.InputChange {
	before, after := map[string]string{}, map[string]string{}
	collect := func(hosts map[string]string, set parts.Set) {
		for resource := range set.Each(p.Module) {
			for _, route := range resource.Routes {
				hosts[route.Host] = ""
			}
		}
	}
	for _, s := range p.steps {
		if s.Kind == api.StepReplica && p.Nodes[s.Node].Has(p.Module) {
			collect(before, p.Nodes[s.Node].Set)
			collect(after, p.Targets[s.Node].State)
		}
	}
	if p.StopsOrStarts { // a stopped module has no containers, and so no routes
		return nil
	}
	return compareNamed(api.InputDomain, before, after)
}

// compareNamed lists the names that are added, changed or removed, without their values.
func compareNamed(input api.ReleaseInput, before, after map[string]string) (changes []api.InputChange) {
	for _, name := range sortedKeys(after) {
		if old, existed := before[name]; !existed {
			changes = append(changes, api.InputChange{Input: input, Name: name, To: "added"})
		} else if old != after[name] {
			changes = append(changes, api.InputChange{Input: input, Name: name, To: "changed"})
		}
	}
	for _, name := range sortedKeys(before) {
		if _, stays := after[name]; !stays {
			changes = append(changes, api.InputChange{Input: input, Name: name, To: "removed"})
		}
	}
	return changes
}
