package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Output is the result of [Compose]. The declaration has a hash but no epoch or generation. Blocked explains
// which modules could not be added or updated.
type Output struct {
	Declaration schema.Declaration
	Blocked     []api.Blocked // sorted by module and reason
	Resolution  Resolution
}

// Compose computes the declaration for input.Node.
func Compose(input Input) (Output, error) {
	input.Mesh = input.Mesh.Indexed()
	resolution := Resolve(input.Mesh, input.Node)
	c := newComposer(input)
	c.ingressPorts = c.findIngressPorts(resolution.Modules)
	for _, placed := range c.sortByConflictPrecedence(resolution.Modules) {
		c.composeModule(placed)
	}
	declaration, err := c.buildDeclaration()
	if err != nil {
		return Output{}, err
	}
	slices.SortFunc(c.blocked, func(a, b api.Blocked) int {
		return strings.Compare(a.Module+"\x00"+a.Reason+"\x00"+a.Message, b.Module+"\x00"+b.Reason+"\x00"+b.Message)
	})
	return Output{Declaration: declaration, Blocked: c.blocked, Resolution: resolution}, nil
}

type composer struct {
	input              Input
	node               Node
	secrets            map[[2]string]Secret // keyed by {module, secret name}
	credentials        map[[2]string]Credential
	owners             pathAndPortOwners
	ingressPorts       []string
	claims             map[string]string
	groups             map[string][]schema.Resource // composed resources, keyed by module name
	depends            map[string][]string          // for each module, the modules on this node that provide its requirements
	routes             []RouteClaim                 // of the modules composed so far
	digests            map[string]string
	usesPrivateAddress map[string]bool // IDs of the resources that use ${node.private-address}
	blocked            []api.Blocked
}

func newComposer(input Input) *composer {
	c := &composer{
		input: input, node: input.Mesh.index.nodes[input.Node], secrets: map[[2]string]Secret{}, credentials: map[[2]string]Credential{},
		claims: map[string]string{}, groups: map[string][]schema.Resource{},
		depends: map[string][]string{}, digests: map[string]string{}, usesPrivateAddress: map[string]bool{},
	}
	for _, secret := range input.Secrets {
		c.secrets[[2]string{secret.Module, secret.Name}] = secret
	}
	for _, credential := range input.Credentials {
		c.credentials[[2]string{credential.Consumer, credential.Provision}] = credential
	}
	foundation := slices.Clone(input.Foundation)
	slices.SortFunc(foundation, func(a, b schema.Resource) int { return strings.Compare(a.ID, b.ID) })
	for _, resource := range foundation {
		c.owners.addResource(FoundationModule, resource)
	}
	if len(foundation) > 0 {
		c.groups[FoundationModule] = foundation
	}
	return c
}

// sortByConflictPrecedence orders modules so that a module keeps the claims, paths and ports it already
// holds. Earlier modules win conflicts.
//
// First come the modules already pushed to the node that need no new port. Next come the pushed modules that
// do need one. New modules come last.
func (c *composer) sortByConflictPrecedence(modules []Placed) []Placed {
	portOwners := map[schema.Port]string{}
	if c.input.Previous != nil {
		for _, resource := range c.input.Previous.Resources {
			module := schema.ModuleOf(resource.ID)
			for _, port := range resource.Ports {
				portOwners[port.Published()] = module
			}
		}
	}
	rank := map[string]int{}
	for _, placed := range modules {
		name := placed.Assignment.Module
		if c.input.Previous == nil || c.input.Previous.Modules[name] == "" {
			rank[name] = 2
			continue
		}
		manifest, _ := c.input.Mesh.Manifest(placed.Assignment)
		settings, _ := c.input.Mesh.Settings(placed.Assignment)
		for _, resource := range manifest.Document.Resources {
			for _, port := range resource.Ports {
				if port, _ = resolveHostPort(port, settings); portOwners[port.Published()] != name {
					rank[name] = 1
				}
			}
		}
	}
	out := slices.Clone(modules)
	slices.SortStableFunc(out, func(a, b Placed) int {
		nameA, nameB := a.Assignment.Module, b.Assignment.Module
		return cmp.Or(rank[nameA]-rank[nameB], strings.Compare(nameA, nameB))
	})
	return out
}

// composeModule adds one module's resources. If the module is blocked, it records why and keeps the
// previously pushed resources.
func (c *composer) composeModule(placed Placed) {
	name := placed.Assignment.Module
	for _, binding := range placed.Bindings {
		if binding.Node == c.input.Node && binding.Module != name {
			c.depends[name] = append(c.depends[name], binding.Module)
		}
	}
	resources, blocked := c.buildResources(placed)
	if len(blocked) == 0 {
		blocked = slices.Concat(c.owners.findConflicts(name, resources), c.checkIngressPorts(name, resources),
			c.checkRoutes(name, resources), c.checkProtections(name, resources), c.checkProxyGuards(placed.Assignment))
	}
	if len(blocked) == 0 {
		resources, blocked = c.addCopies(name, resources)
	}
	if len(blocked) == 0 {
		blocked = slices.Concat(c.checkHostCurrent(placed, resources), c.checkControlPlaneCurrent(name, resources))
	}
	if len(blocked) > 0 {
		c.blocked = append(c.blocked, blocked...)
		c.keepPreviousResources(name, blocked)
		return
	}
	manifest, _ := c.input.Mesh.Manifest(placed.Assignment)
	c.addModule(name, manifest.Digest, resources)
	for _, claim := range manifest.Document.Claims {
		if label := ClaimLabel(claim); label != "" {
			c.claims[label] = name
		}
	}
}

func (c *composer) addModule(name, digest string, resources []schema.Resource) {
	c.digests[name] = digest
	c.routes = append(c.routes, routeClaims(name, resources)...)
	for _, resource := range resources {
		c.owners.addResource(name, resource)
	}
	if slices.Contains(c.input.Mesh.Stopped, name) {
		resources = WithoutWorkloads(resources)
	}
	if len(resources) > 0 {
		c.groups[name] = resources
	}
}

// keepPreviousResources copies a held-back module's resources from the last pushed declaration, because
// omitting them would stop the running module. The module is still omitted if its old resources conflict with
// another module's, or contain secrets sealed to a key that the node no longer has.
func (c *composer) keepPreviousResources(name string, blocked []api.Blocked) {
	if c.input.Previous == nil || c.input.Previous.Modules[name] == "" {
		return
	}
	for _, reason := range blocked {
		if reason.Reason == SecretNotUsable {
			return
		}
	}
	var previous []schema.Resource
	for _, resource := range c.input.Previous.Resources {
		if schema.ModuleOf(resource.ID) != name {
			continue
		}
		if !c.node.canUnseal(resource) {
			return
		}
		previous = append(previous, resource)
	}
	if len(c.owners.findConflicts(name, previous)) == 0 {
		c.addModule(name, c.input.Previous.Modules[name], previous)
	}
}

// buildDeclaration assembles the modules' resources in dependency order, and adds the host configuration and
// hash.
func (c *composer) buildDeclaration() (schema.Declaration, error) {
	declaration := Empty(c.input.Node)
	declaration.Modules = c.digests
	declaration.Resources = append(declaration.Resources, c.orderedResources()...)
	vantage := c.input.Mesh.From(c.input.Node)
	if c.input.ArtifactStore != nil {
		store := *c.input.ArtifactStore
		store.Addresses = vantage.RegistryAddresses(store.URL, store.Addresses)
		value, err := schema.Canonical(store)
		if err != nil {
			return declaration, fmt.Errorf("encode the registry configuration for node %s: %w", c.input.Node, err)
		}
		declaration.Host.Config[schema.ConfigArtifactStore] = value
	}
	broker := c.input.Mesh.Broker
	if own := c.input.OwnBroker; broker.Addresses == "" && vantage.Broker(own) != own {
		broker = own // the public address may have changed since the node joined
	}
	if broker.Addresses != "" {
		value, err := schema.Canonical(vantage.Broker(broker))
		if err != nil {
			return declaration, fmt.Errorf("encode the broker's addresses for node %s: %w", c.input.Node, err)
		}
		declaration.Host.Config[schema.ConfigBroker] = value
	}
	hash, err := schema.HashDeclaration(declaration)
	declaration.Hash = hash
	return declaration, err
}
