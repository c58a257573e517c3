package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// ClaimLabel returns the name of a port or role claim, such as "port 5432". It returns "" for a device claim,
// which asks for a number of devices instead of a named one.
func ClaimLabel(claim schema.Claim) string {
	switch {
	case claim.Role != "":
		return claim.Role
	case claim.Port != 0:
		return fmt.Sprintf("port %d", claim.Port)
	}
	return ""
}

// MissingCapabilities returns the capabilities that a module requires and the node does not report.
func MissingCapabilities(document schema.Manifest, node Node) []string {
	var missing []string
	for _, capability := range document.Capabilities {
		if !slices.Contains(node.Capabilities, capability) {
			missing = append(missing, capability)
		}
	}
	return missing
}

// buildResources returns a module's expanded resources and secret files in dependency order, or the reasons
// it is blocked.
func (c *composer) buildResources(placed Placed) ([]schema.Resource, []api.Blocked) {
	name := placed.Assignment.Module
	if held := slices.DeleteFunc(slices.Clone(c.input.Blocked), func(b api.Blocked) bool { return b.Module != name }); len(held) > 0 {
		return nil, held
	}
	manifest, ok := c.input.Mesh.Manifest(placed.Assignment)
	if !ok {
		return nil, []api.Blocked{{
			Module: name, Reason: NotBuilt, Message: "the module has not been built yet",
			Remedy: "mesh why " + name,
		}}
	}
	blocked := slices.Clone(placed.Blocked)
	if placed.IsForeign() {
		return nil, blocked // its secrets are not generated yet, which would only add reasons
	}
	blocked = append(blocked, c.checkCompatibility(name, manifest.Document)...)
	settings, err := c.input.Mesh.Settings(placed.Assignment)
	if err != nil {
		blocked = append(blocked, api.Blocked{
			Module: name, Reason: SettingInvalid, Message: err.Error(),
			Remedy: fmt.Sprintf("mesh assign %s --node %s --set …", name, c.node.Name), Set: "…",
		})
	}
	files, sealedValues, missing := c.collectSecrets(placed, manifest.Document)
	if blocked = append(blocked, missing...); len(blocked) > 0 {
		return nil, blocked
	}
	v := referenceExpander{
		module: name, document: manifest.Document, composer: c, settings: settings, given: placed.Assignment.Settings,
		bindings: placed.Bindings, sealedValues: sealedValues,
	}
	configured, problem := v.interpolateConfig()
	if problem != nil {
		return nil, []api.Blocked{*problem}
	}
	out := make([]schema.Resource, 0, len(configured)+len(files))
	for _, resource := range configured {
		v.resource = name + "/" + resource.ID
		expanded, problem := v.expandResource(manifest.Document.ResourceForPlatform(resource, c.node.Platform))
		if problem != nil {
			blocked = append(blocked, *problem)
			continue
		}
		out = append(out, c.qualifyResource(name, expanded, files))
	}
	if len(blocked) > 0 {
		return nil, blocked
	}
	if problem := cmp.Or(v.checkGrants(out), v.confineToEnvironment(out)); problem != nil {
		return nil, []api.Blocked{*problem}
	}
	c.addPathRules(name, out)
	c.trustDatabaseCA(placed, out)
	for i := range files {
		files[i].Path, _ = v.expandReferences(files[i].Path)
	}
	out, cyclic := sortResources(append(files, out...))
	if len(cyclic) > 0 {
		return nil, []api.Blocked{{
			Module: name, Reason: DependencyCycle,
			Message: "dependency cycle between resources: " + strings.Join(cyclic, ", "),
		}}
	}
	return out, c.checkSchedules(name, out)
}

// qualifyResource prefixes the resource's ID and dependencies with the module name. It also makes containers
// and services depend on the module's secret files.
func (c *composer) qualifyResource(module string, resource schema.Resource, files []schema.Resource) schema.Resource {
	resource.ID = module + "/" + resource.ID
	after := make([]string, 0, len(resource.After)+len(files))
	for _, id := range resource.After {
		after = append(after, module+"/"+id)
	}
	for i, id := range resource.RestartOn {
		if i == 0 {
			resource.RestartOn = slices.Clone(resource.RestartOn)
		}
		resource.RestartOn[i] = module + "/" + id
	}
	if resource.Type == schema.TypeContainer || resource.Type == schema.TypeService {
		for _, file := range files {
			if !strings.Contains(file.ID, grantPrefix) {
				after = append(after, file.ID)
			}
		}
	}
	slices.Sort(after)
	if resource.After = slices.Compact(after); len(resource.After) == 0 {
		resource.After = nil
	}
	return c.connectToIngress(resource)
}

// checkCompatibility checks a manifest against the node's schema version, capabilities, platform and existing
// claims. It also rejects unresolved artifact references.
func (c *composer) checkCompatibility(name string, document schema.Manifest) []api.Blocked {
	var blocked []api.Blocked
	block := func(reason, remedy, format string, args ...any) {
		blocked = append(blocked, api.Blocked{Module: name, Reason: reason, Message: fmt.Sprintf(format, args...), Remedy: remedy})
	}
	if c.node.Schema != 0 && document.Schema > c.node.Schema {
		block(SchemaTooNew, "upgrade mesh-host on "+c.node.Name,
			"the manifest uses schema %d, but %s supports only schema %d", document.Schema, c.node.Name, c.node.Schema)
	}
	for _, capability := range MissingCapabilities(document, c.node) {
		block(CapabilityMissing, "mesh unassign "+name+" --node "+c.node.Name,
			"node %s does not report the capability %q", c.node.Name, capability)
	}
	for _, claim := range document.Claims {
		if holder := c.claims[ClaimLabel(claim)]; holder != "" {
			block(ClaimHeld, "mesh unassign "+holder+" --node "+c.node.Name,
				"%s is claimed by %s on node %s", ClaimLabel(claim), holder, c.node.Name)
		}
	}
	for artifact, built := range document.Artifacts {
		if c.node.Platform != "" && !built.RunsOn(c.node.Platform) {
			block(PlatformMissing, "mesh build "+name+"; its log names any artifact that rules out "+c.node.Platform,
				"artifact %s is built for %s, but node %s is %s", artifact, strings.Join(built.Platforms, ", "), c.node.Name, c.node.Platform)
		}
	}
	for _, resource := range document.Resources {
		if resource.Artifact != "" {
			block(ArtifactKeyword, "mesh build "+document.Source.Repository+" "+document.Source.Path,
				"manifest resource %s has an unresolved reference to artifact %q", resource.ID, resource.Artifact)
		}
	}
	return blocked
}
