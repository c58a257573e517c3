package compose

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/optionalproviders"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// A provision's scope says who may use it: modules on the provider's node, or modules on any node.
const (
	scopeNode = "node"
	scopeMesh = "mesh"
)

// Binding identifies the provider that satisfies a requirement.
type Binding struct {
	Provision string
	Module    string // name of the providing module, or FoundationModule
	Node      string // node that runs the provider; empty if Module is FoundationModule
	Host      string
	Port      int
	Grants    string // directory in which the provider receives consumers' credentials; empty if it creates no accounts
	Token     bool   // true if the provider accepts a token issued by the controller, so it need not be sent the credential
	TLS       bool   // consumers must connect with TLS
	// Extensions lists the PostgreSQL extensions that the consumer requires, separated by commas.
	Extensions string
	// ExtraDatabases and KeyspaceEvents are the values of [schema.WishDatabases] and [schema.WishKeyspaceEvents].
	ExtraDatabases, KeyspaceEvents string
	// ICU lets the provider create databases with an ICU collation.
	ICU bool
	// Members lists the nodes of postgres-cluster, separated by spaces. Node is then "*".
	Members string
	Access  Access // zero if the provider creates no accounts, or if [Placed.AwaitsDatabase]
}

// Placed describes one module on a node: its assignment, the provider chosen for each requirement, and any
// reasons for holding it back.
type Placed struct {
	Assignment Assignment
	Brought    bool // added as a dependency rather than assigned
	Bindings   map[string]Binding
	Blocked    []api.Blocked
}

// Resolution lists a node's modules, sorted by name.
type Resolution struct {
	Modules []Placed
}

// Brought returns the assignments that must be created to satisfy dependencies.
func (r Resolution) Brought() []Assignment {
	var out []Assignment
	for _, placed := range r.Modules {
		if placed.Brought {
			out = append(out, placed.Assignment)
		}
	}
	return out
}

// Resolve determines a node's modules and binds each requirement to the first of:
//
//  1. the assignment's explicit binding, or else the provider that stores the module's database;
//  2. the provider in use by the whole mesh (see [InUse]);
//  3. a module on the same node;
//  4. a mesh-scoped provider on any node;
//  5. the only module that provides it, which is added as a dependency.
//
// Several candidates at the same step make the requirement ambiguous.
func Resolve(mesh Mesh, node string) Resolution {
	r := newResolver(mesh, node)
	r.addDependencies()
	out := Resolution{Modules: slices.Grow([]Placed(nil), len(r.assignments))}
	for _, name := range slices.Sorted(maps.Keys(r.assignments)) {
		placed := Placed{Assignment: r.assignments[name], Brought: r.dependencies[name], Bindings: map[string]Binding{}}
		placed.Blocked = r.mesh.checkHandovers(placed.Assignment)
		awaitsHandover := len(placed.Blocked) > 0
		for _, requirement := range r.requirementsOf(placed.Assignment) {
			binding, blocked := r.bindRequirement(placed.Assignment, requirement.Name)
			if binding != nil {
				if awaitsHandover {
					binding.Access = Access{} // a login would create the empty database
				}
				binding.Host = r.mesh.index.bindingHost(*binding, node)
				binding.TLS = r.mesh.servesTLS(*binding)
				placed.Blocked = append(placed.Blocked, r.mesh.requestExtensions(name, requirement, binding)...)
				placed.Blocked = append(placed.Blocked, r.mesh.requestWishes(name, requirement, binding)...)
				placed.Blocked = append(placed.Blocked, r.mesh.checkPlaintext(placed.Assignment, *binding)...)
				placed.Bindings[requirement.Name] = *binding
			}
			if blocked != nil && (blocked.Reason != Unresolved || !requirement.Optional) {
				placed.Blocked = append(placed.Blocked, *blocked)
			}
		}
		out.Modules = append(out.Modules, placed)
	}
	return out
}

type resolver struct {
	mesh         Mesh // has the lookup tables built by [Mesh.Indexed]
	node         string
	assignments  map[string]Assignment // the node's assignments, by module
	dependencies map[string]bool       // modules added automatically to satisfy requirements
	providers    []string              // the modules in assignments that provide anything, sorted
}

func newResolver(mesh Mesh, node string) *resolver {
	r := &resolver{mesh: mesh.Indexed(), node: node, dependencies: map[string]bool{}}
	r.assignments = make(map[string]Assignment, len(r.mesh.index.assigned[node]))
	for _, assignment := range r.mesh.index.assigned[node] {
		r.assign(assignment)
	}
	return r
}

func (r *resolver) assign(a Assignment) {
	r.assignments[a.Module] = a
	manifest, _ := r.mesh.Manifest(a)
	if i, listed := slices.BinarySearch(r.providers, a.Module); !listed && len(manifest.Document.Provides) > 0 {
		r.providers = slices.Insert(r.providers, i, a.Module)
	}
}

func (r *resolver) requirementsOf(a Assignment) []schema.Requirement {
	manifest, _ := r.mesh.Manifest(a)
	return r.mesh.withClusterProxy(a, schema.Requirements(manifest.Document.Requires, manifest.Document.Resources))
}

func (b Binding) providerName() string {
	if b.Module == FoundationModule {
		return FoundationModule
	}
	return b.Module + "@" + b.Node
}

// addDependencies resolves each unmet requirement that has exactly one possible provider, by assigning that
// provider. Providers have requirements too, so it repeats until nothing is added. New assignments take
// effect only at the end of a round, so map iteration order cannot affect the result.
func (r *resolver) addDependencies() {
	for {
		add := map[string]bool{}
		for _, assignment := range r.assignments {
			for _, requirement := range r.requirementsOf(assignment) {
				module := r.dependencyToAdd(assignment, requirement)
				// If the provider module is already assigned, keep that assignment, even if it is pinned to a
				// version that does not offer the required provision.
				if _, present := r.assignments[module]; module != "" && !present {
					add[module] = true
				}
			}
		}
		if len(add) == 0 {
			return
		}
		for module := range add {
			r.assign(Assignment{Module: module, Node: r.node})
			r.dependencies[module] = true
		}
	}
}

// dependencyToAdd returns the module that Mesh must add to the node to satisfy requirement. It returns "" if
// nothing needs adding, or if there is not exactly one candidate.
func (r *resolver) dependencyToAdd(assignment Assignment, requirement schema.Requirement) string {
	if r.meshWideProvider(requirement.Name) != nil {
		return ""
	}
	if bound, ok := assignment.Bindings[requirement.Name]; ok {
		module, node, _ := strings.Cut(r.mesh.Locate(bound), "@")
		if _, provides := r.mesh.findProvision(module, r.node, requirement.Name); !provides || node != r.node {
			return ""
		}
		return module
	}
	if homes := r.mesh.dataHomes(assignment, requirement.Name); len(homes) > 0 {
		if requirement.Optional || len(homes) > 1 || homes[0].Node != r.node || !r.mesh.canReturn(homes[0]) {
			return ""
		}
		return homes[0].Provider
	}
	if requirement.Optional || len(r.candidateProviders(assignment.Module, requirement.Name)) > 0 {
		return ""
	}
	if known := r.mesh.possibleProvidersFor(assignment.Module, requirement.Name); len(known) == 1 {
		return known[0]
	}
	return ""
}

// candidateProviders returns the existing providers that consumer could use for a provision. It returns the
// first of these groups that is not empty:
//  1. The single provider that all nodes must use, such as the active registry.
//  2. Providers that serve only this node.
//  3. Providers that any node may use.
func (r *resolver) candidateProviders(consumer, provision string) []Binding {
	if used := r.meshWideProvider(provision); used != nil {
		return []Binding{*used}
	}
	outOfScope := func(b Binding) bool { return !r.mesh.mayProvide(b.Module, consumer, provision) }
	var local []Binding
	for _, module := range r.providers {
		if declared, ok := r.mesh.findProvision(module, r.node, provision); ok && declared.Scope != scopeMesh {
			local = append(local, r.mesh.index.newBinding(module, r.node, declared))
		}
	}
	if local = slices.DeleteFunc(local, outOfScope); len(local) > 0 {
		return local
	}
	all := slices.Clone(r.mesh.index.providers[provision])
	for _, module := range slices.Sorted(maps.Keys(r.dependencies)) {
		if declared, ok := r.mesh.findProvision(module, r.node, provision); ok && declared.Scope == scopeMesh {
			all = append(all, r.mesh.index.newBinding(module, r.node, declared))
		}
	}
	return slices.DeleteFunc(all, outOfScope)
}

// meshWideProvider returns the provider that the whole mesh must use for a provision (see [InUse]), or nil if
// there is none.
func (r *resolver) meshWideProvider(provision string) *Binding {
	for _, used := range r.mesh.InUse {
		if used.Provision == provision {
			return &Binding{Provision: provision, Module: used.Module, Node: used.Node, Host: used.Host, Port: used.Port, Token: true}
		}
	}
	return nil
}

func (r *resolver) chooseProviderForRequirement(assignment Assignment, provision string) (*Binding, *api.Blocked) {
	if bound, ok := assignment.Bindings[provision]; ok {
		return r.resolveExplicitBinding(assignment, provision, bound)
	}
	candidates := r.candidateProviders(assignment.Module, provision)
	switch len(candidates) {
	case 1:
		return &candidates[0], nil
	case 0:
		return nil, r.explainUnmetRequirement(assignment, provision)
	}
	labels := make([]string, len(candidates))
	for i, candidate := range candidates {
		labels[i] = candidate.providerName()
	}
	return nil, explainAmbiguousRequirement(assignment, provision, labels, labels[0])
}

// resolveExplicitBinding validates the provider that an assignment names as "module@node".
func (r *resolver) resolveExplicitBinding(assignment Assignment, provision, bound string) (*Binding, *api.Blocked) {
	if used := r.meshWideProvider(provision); used != nil {
		if used.providerName() == bound {
			return used, nil
		}
		return nil, &api.Blocked{
			Module: assignment.Module, Reason: Unresolved,
			Message: fmt.Sprintf("%s is bound to %s, but the whole mesh must use %s", provision, bound, used.providerName()),
			Remedy:  fmt.Sprintf("mesh assign %s --node %s without binding it", assignment.Module, assignment.Node),
		}
	}
	if r.mesh.Locate(bound) == dbcluster.Location {
		return r.bindToCluster(assignment.Module, provision)
	}
	module, node, _ := strings.Cut(bound, "@")
	unmet := &api.Blocked{
		Module: assignment.Module, Reason: Unresolved,
		Remedy: fmt.Sprintf("mesh assign %s --node %s, or bind %s to another provider", module, node, provision),
	}
	declared, ok := r.mesh.findProvision(module, node, provision)
	if !ok {
		unmet.Message = fmt.Sprintf("%s is bound to %s, which does not provide it", provision, bound)
		return nil, unmet
	}
	if node != r.node && declared.Scope != scopeMesh {
		unmet.Message = fmt.Sprintf("%s is bound to %s, but a node-scoped provider must be on the same node", provision, bound)
		return nil, unmet
	}
	present := false
	if node == r.node {
		_, present = r.assignments[module]
	}
	for _, other := range r.mesh.index.assigned[node] {
		present = present || other.Module == module
	}
	if !present {
		unmet.Message = fmt.Sprintf("%s is bound to %s, which is not assigned", provision, bound)
		return nil, unmet
	}
	binding := r.mesh.index.newBinding(module, node, declared)
	return &binding, nil
}

func (r *resolver) explainUnmetRequirement(assignment Assignment, provision string) *api.Blocked {
	if known := r.mesh.possibleProvidersFor(assignment.Module, provision); len(known) > 1 {
		return explainAmbiguousRequirement(assignment, provision, known, known[0]+"@"+r.node)
	}
	remedy := fmt.Sprintf("build and assign a module that provides %s", provision)
	if provision == schema.IngressProvision {
		remedy = "routes need the module ingress: mesh build --behind"
	}
	if provider := optionalproviders.For(provision); provider != "" {
		remedy = "mesh deploy " + assignment.Module + " builds a provider; so does mesh build " + provider
	}
	if provisions := r.mesh.Manifests[provision].Document.Provides; len(provisions) > 0 {
		remedy = fmt.Sprintf("%s is a module; require its provision %s instead", provision, provisions[0].Name)
	}
	return &api.Blocked{
		Module: assignment.Module, Reason: Unresolved,
		Message: fmt.Sprintf("nothing provides %s", provision), Remedy: remedy,
	}
}

func explainAmbiguousRequirement(assignment Assignment, provision string, providerNames []string, suggestedProvider string) *api.Blocked {
	return &api.Blocked{
		Module: assignment.Module, Reason: Ambiguous,
		Message: fmt.Sprintf("%s is provided by %s", provision, strings.Join(providerNames, ", ")),
		Remedy:  fmt.Sprintf("mesh assign %s --node %s --bind %s=%s", assignment.Module, assignment.Node, provision, suggestedProvider),
	}
}
