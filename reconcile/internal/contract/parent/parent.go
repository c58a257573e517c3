// Package parent defines what a stored operation, such as a deploy, adds to the API calls that are its steps.
//
// An operation calls the methods of the ordinary commands, so that each step is authorised and audited. It limits a call with
// [Operation.Client], and the method reads that from extension.Context.Parent. It is never encoded, so a remote client cannot set it.
// The calls that the method makes do not inherit it. With [Transact], the operation's own checks and writes share a call's transaction.
package parent

import "github.com/mesh-control/mesh/reconcile/api"

// Operation is the parent of a call. It is zero for a call that is no step of an operation.
type Operation struct {
	// Build is set for the builds/request of a deploy.
	Build *Build
	// Release applies to releases/plan and releases/start.
	Release Release
	// Selection limits delivery/plan and delivery/push. The push must have one wave.
	Selection *Selection
	// Part replaces the file of state/plan and state/apply.
	Part *Part
	// Config applies to config/change.
	Config Config
	// Holder names the run whose held modules the call may change; see moduledata.AsHolder.
	Holder string
}

// Client returns a client whose calls have o as their parent. via must be the API of an extension's context, or derived from it.
func (o Operation) Client(via api.Caller) api.Caller { return via.(Carrier).WithParent(o) }

// Carrier is a client that calls methods within the controller.
type Carrier interface {
	api.Caller
	// WithParent returns a copy whose calls have the given parent.
	WithParent(Operation) api.Caller
}

// Build marks a build request as that of a deploy, which may make any commit current.
type Build struct {
	// WholeCommit lets the request name several modules with the commit. A base's earlier failure then holds back its users, as
	// with --behind.
	WholeCommit bool
	// Promotion, if set, makes the build take the artifacts of an environment.
	Promotion *api.Promotion
}

// Release holds an operation's share of a release.
type Release struct {
	// CarriesChange is set if the transaction has already changed the module, for example a variable of its config.
	CarriesChange bool
	// KeepsProtection is set for a change whose plan nobody reviews. Its routes keep their deployed passwords and conditions.
	KeepsProtection bool
}

// Config lets a change set variables that have no effect on the module's builds so far. It is for variables that belong to a commit
// which may not be built yet.
type Config struct {
	AllowUnused   bool // see [api.ConfigVariable.Unused]
	AllowShadowed bool // see [api.ConfigVariable.Shadowed]
}

// Selection limits a plan or a push to some modules. The others keep their pushed versions, and do not affect the hashes.
type Selection struct {
	Modules map[string]bool
	// Providers are sent only to the nodes on which they are a new dependency.
	Providers map[string]bool
	// Sections also sends what belongs to no module.
	Sections bool
	// Unreviewed is set if nobody has seen the plan. The push then sends what is pending now, whatever the plans' hashes are.
	Unreviewed bool
}

// Part selects the entries of a commit's mesh.json that one step of its deploy plans or applies.
type Part struct {
	File *MeshFile
	// Held has the modules whose entries stay as they are, except for their suspensions, stops and passwords.
	Held map[string]bool
	// BuildVariables, if set, leaves only the variables that these modules' builds get: the listed and the public ones. Do not prune
	// such a part.
	BuildVariables map[string][]string
	// BeforeBuilds makes a plan list the changes without trying them, because they may depend on the builds. It then also needs the
	// values of the waiting entries.
	BeforeBuilds bool
}

// MeshFile is convertible to builds.MeshFile, which describes its fields and cannot be imported here.
type MeshFile struct {
	Repository string
	Commit     string
	Document   []byte
	Error      string
	Others     []string
	Encrypted  map[string][]byte
}
