package compose

import (
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/isolation"
	"github.com/mesh-control/mesh/reconcile/internal/model/optionalproviders"
	"github.com/mesh-control/mesh/schema"
)

// Scope identifies the group of modules that share networks and providers with module. It is empty outside
// environments. Operators name environments, so those of one name share a scope even across repositories.
// Branch authors name previews, so each has its own.
func (m Mesh) Scope(module string) string {
	switch environment, ok := m.Environments[module]; {
	case !ok:
		return ""
	case environment.Preview:
		return fmt.Sprintf("preview.%d", environment.ID)
	default:
		return "env." + environment.Name
	}
}

// mayProvide reports whether provider may serve consumer without an explicit binding. An environment's provider
// serves only that environment, where it replaces production's. An optional provider yields to any other, and
// postgres-cluster serves only those that choose it.
func (m Mesh) mayProvide(provider, consumer, provision string) bool {
	if m.IsCluster(provider) {
		return false
	}
	isOptional := func(module string) bool { return optionalproviders.Is(module, m.Manifests[module].Document.Resources) }
	replaces := func(other string) bool { return !isOptional(other) && m.mayProvide(other, consumer, provision) }
	if isOptional(provider) && slices.ContainsFunc(m.index.possibleProviders[provision], replaces) {
		return false
	}
	inScope := func(module string) bool { return m.Scope(module) == m.Scope(consumer) }
	return inScope(provider) || (m.Scope(provider) == "" && !slices.ContainsFunc(m.index.possibleProviders[provision], inScope))
}

// possibleProvidersFor returns the modules, assigned or not, that may serve consumer.
func (m Mesh) possibleProvidersFor(consumer, provision string) []string {
	return slices.DeleteFunc(slices.Clone(m.index.possibleProviders[provision]), func(provider string) bool {
		return !m.mayProvide(provider, consumer, provision)
	})
}

// environmentHost returns the host name of a route. In an environment that is ENVIRONMENT.HOST, unless the
// declared host is a setting that the operator has set.
func (e referenceExpander) environmentHost(declared, expanded string) string {
	if e.document.Source.Environment == "" {
		return expanded
	}
	for setting := range e.given {
		if declared == "${"+setting+"}" {
			return expanded
		}
	}
	return e.document.Source.Environment + "." + expanded
}

// confineToEnvironment checks a module against its environment's permissions, and moves its expanded resources
// to the environment's networks.
func (e referenceExpander) confineToEnvironment(resources []schema.Resource) *api.Blocked {
	if e.document.Source.Environment == "" {
		return nil
	}
	if blocked := e.checkPermissions(resources); blocked != nil {
		return blocked
	}
	for i, r := range resources {
		if r.RunsImage() {
			resources[i].Networks = scopedNetworks(e.input.Mesh.Scope(e.module), r.Networks)
		}
	}
	e.renameRedirects(resources)
	return e.checkHostWouldAccept(resources)
}

func (e referenceExpander) checkPermissions(resources []schema.Resource) *api.Blocked {
	environment, known := e.input.Mesh.Environments[e.module]
	if !known || environment.Removed {
		message := "environment " + e.document.Source.Environment + " was removed"
		return &api.Blocked{Module: e.module, Reason: NotAllowed, Message: message, Remedy: "mesh env ls"}
	}
	uses := isolation.ManifestUses(e.document)
	for _, r := range resources {
		r.ID = strings.TrimPrefix(r.ID, e.module+"/")
		uses = append(uses, isolation.ExpandedUses(r)...)
	}
	for _, requirement := range e.document.Requires {
		// A provider that creates no accounts gives all consumers the same data.
		if b, bound := e.bindings[requirement.Name]; bound && b.Grants == "" && e.input.Mesh.Scope(b.Module) == "" {
			uses = append(uses, isolation.ProvisionUse(requirement.Name))
		}
	}
	if message, remedy := isolation.Refusal(environment, uses); message != "" {
		return &api.Blocked{Module: e.module, Reason: NotAllowed, Message: message, Remedy: remedy}
	}
	if slices.Contains(environment.Allow, isolation.HostPorts) {
		return nil
	}
	return e.checkHostPortsSetByOperator()
}

// checkHostPortsSetByOperator refuses a setting's default as a host port, because the branch chooses the default.
func (e referenceExpander) checkHostPortsSetByOperator() *api.Blocked {
	for _, r := range e.document.Resources {
		for _, port := range r.Ports {
			if _, given := e.given[port.HostSetting]; !given {
				return &api.Blocked{
					Module: e.module, Reason: SettingMissing, Remedy: e.setPortCommand(port), Set: port.HostSetting + "=PORT",
					Message: fmt.Sprintf("resource %s: in an environment, an operator must set the host port %q", r.ID, port.HostSetting),
				}
			}
		}
	}
	return nil
}

// scopedNetworks prefixes network names with scope. It also replaces the engine's default bridge, on which
// production's containers can be reached by address.
func scopedNetworks(scope string, declared []string) []string {
	if len(declared) == 0 {
		declared = []string{"bridge"}
	}
	var scoped []string
	for _, name := range declared {
		switch name {
		case "host", "none":
		case "bridge":
			name = scope + ".default"
		default:
			name = scope + "." + name
		}
		if !slices.Contains(scoped, name) {
			scoped = append(scoped, name)
		}
	}
	return scoped
}

// renameRedirects keeps redirects between a module's own host names inside the environment.
func (e referenceExpander) renameRedirects(resources []schema.Resource) {
	prefix, routed := e.document.Source.Environment+".", map[string]bool{}
	for _, claim := range routeClaims(e.module, resources) {
		routed[claim.Host] = true
	}
	for _, r := range resources {
		for i, route := range r.Routes {
			if u, err := url.Parse(route.Redirect); err == nil && routed[prefix+u.Hostname()] {
				u.Host = prefix + u.Host
				r.Routes[i].Redirect = u.String()
			}
		}
	}
}

// checkHostWouldAccept parses an environment's composed resources as the host will. A setting can expand to
// an invalid value, for which the host would refuse the whole declaration, including production's updates.
func (e referenceExpander) checkHostWouldAccept(resources []schema.Resource) *api.Blocked {
	declaration := Empty(e.node.Name)
	declaration.Modules = map[string]string{e.module: schema.Digest(nil)}
	for _, r := range resources {
		r.After = nil // may name resources of other modules
		declaration.Resources = append(declaration.Resources, r)
	}
	data, err := json.Marshal(declaration)
	if err == nil {
		_, err = schema.ParseDeclaration("declaration", data)
	}
	if err != nil {
		return &api.Blocked{Module: e.module, Reason: SettingInvalid, Message: err.Error(), Remedy: "correct the setting or module.json"}
	}
	return nil
}
