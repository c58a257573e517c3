package isolation

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/internal/model/optionalproviders"
	"github.com/mesh-control/mesh/schema"
)

// Change is a new version of a module, from an operator whose role is limited to that module.
type Change struct {
	Previous, Next schema.Manifest
	Built          []schema.Manifest // the newest manifests of all modules
}

// Refused returns the sorted places in the new version that need a role on the node. more holds the uses that the
// manifest does not show.
//
// Some uses do not give root, but reach other modules. They are accepted if the previous version has them too, or if
// composing checks them against the permissions of an environment.
func (c Change) Refused(more ...Use) (places []string) {
	next, inEnvironment := c.Next, c.Next.Source.Environment != ""
	next.Requires = slices.DeleteFunc(slices.Clone(next.Requires), c.isOwnDatabase)
	if next.Compose != nil && !inEnvironment {
		next.Resources = c.composeResources()
	}
	previous := ManifestUses(c.Previous)
	sameRoles := reflect.DeepEqual(next.Provides, c.Previous.Provides) && reflect.DeepEqual(next.Claims, c.Previous.Claims)
	for _, use := range append(ManifestUses(next), more...) {
		unchanged := slices.Contains(previous, use) && sameRoles && use.Permission != Labels
		if accepted := unchanged || inEnvironment; GivesRoot(use.Permission) || !accepted {
			places = append(places, use.Place)
		}
	}
	slices.Sort(places)
	return slices.Compact(places)
}

// isOwnDatabase reports whether only one of Mesh's providers, which give each module a database of its own, can meet
// a requirement.
func (c Change) isOwnDatabase(r schema.Requirement) bool {
	provider := optionalproviders.For(r.Name)
	return provider != "" && !slices.ContainsFunc(c.Built, func(m schema.Manifest) bool {
		offers := slices.ContainsFunc(m.Provides, func(p schema.Provision) bool { return p.Name == r.Name })
		return offers && m.Module != provider && m.Source.Environment == ""
	})
}

// composeResources returns the resources of a Compose module without the project's own files and variables, which need no
// grant either, and without the ports and labels that the previous version had.
func (c Change) composeResources() (resources []schema.Resource) {
	own := ownPaths("/var/lib/mesh/" + c.Next.Module)
	for _, r := range c.Next.Resources {
		if own.hasResource(r) && !hasReference(r.Path+r.SyncTo) {
			continue
		}
		r.Mounts = slices.DeleteFunc(slices.Clone(r.Mounts), func(m schema.Mount) bool { return own.hasMount(m) && !hasReference(m.Source) })
		r.Secrets, r.ExpandCommand = nil, false
		if i := slices.IndexFunc(c.Previous.Resources, func(p schema.Resource) bool { return p.ID == r.ID }); i >= 0 {
			previous := c.Previous.Resources[i]
			r.Ports = slices.DeleteFunc(slices.Clone(r.Ports), func(p schema.Port) bool {
				public := p // making a port internal needs no grant
				public.Internal = false
				return slices.Contains(previous.Ports, p) || slices.Contains(previous.Ports, public)
			})
			if maps.Equal(r.Labels, previous.Labels) && !slices.ContainsFunc(slices.Collect(maps.Values(r.Labels)), hasReference) {
				r.Labels = nil
			}
		}
		resources = append(resources, r)
	}
	return resources
}

// hasReference reports whether a setting or a variable can change a value.
func hasReference(value string) bool { return strings.Contains(value, "${") }

// NewNetworks returns the networks that the new version joins by name, and that are not the module's own.
func (c Change) NewNetworks() (places []string) {
	for _, r := range c.Next.Resources {
		for _, network := range r.Networks {
			joined := slices.ContainsFunc(c.Previous.Resources, func(p schema.Resource) bool { return slices.Contains(p.Networks, network) })
			if !joined && len(namedGrants(c.Next.Module, schema.Resource{Networks: []string{network}})) > 0 {
				places = append(places, "the network "+network)
			}
		}
	}
	slices.Sort(places)
	return slices.Compact(places)
}
