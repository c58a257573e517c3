package schema

import (
	"cmp"
	"slices"
)

// LaunchOptions holds an operator's choices for a project that becomes a module.
type LaunchOptions struct {
	Name string   `json:"name,omitempty"` // of the module; the default comes from the source
	Port int      `json:"port,omitempty"` // the web port; 0 to detect it
	Host string   `json:"host,omitempty"` // of the web route; empty for the default name
	With []string `json:"with,omitempty"` // the databases to provide: postgresql, mysql or redis
	// App is the directory of the workspace member to run, or the Dockerfile or project file to build from. "." builds the
	// project itself, in place of any Compose file.
	App string `json:"app,omitempty"`
	// Variables become the module's config.
	Variables map[string]string `json:"variables,omitempty"`
	// Plain lists the Compose variables to write to module.json, as NAME=VALUE or as the NAME of one of Variables.
	Plain []string `json:"plain,omitempty"`
	// Labels holds the names by which messages refer to options. The defaults are the flags of mesh launch.
	Labels map[LaunchOption]string `json:"labels,omitempty"`
}

// Label returns the name by which the operator knows an option.
func (o LaunchOptions) Label(option LaunchOption) string {
	return cmp.Or(o.Labels[option], "--"+string(option))
}

// LaunchOption identifies an input of a launch.
type LaunchOption string

// The inputs that a message or a [LaunchError] can name.
const (
	OptionRef        LaunchOption = "ref"
	OptionCredential LaunchOption = "credential"
	OptionHostKeys   LaunchOption = "host-keys"
	OptionName       LaunchOption = "name"
	OptionApp        LaunchOption = "app"
	OptionPort       LaunchOption = "port"
	OptionHost       LaunchOption = "host"
	OptionWith       LaunchOption = "with"
	OptionPlain      LaunchOption = "plain"
	OptionVariables  LaunchOption = "variables"
)

// LaunchError is a refusal of a project, which the operator can correct.
type LaunchError struct {
	Message string       `json:"message"`
	Hints   []string     `json:"hints,omitempty"`  // remedies
	Usage   bool         `json:"usage,omitempty"`  // the options are wrong, rather than the project or the mesh
	Option  LaunchOption `json:"option,omitempty"` // the input to correct, if that is known
}

func (e *LaunchError) Error() string { return e.Message }

// Proposal describes how a project will run as a module.
type Proposal struct {
	Found  string            `json:"found"`            // such as "compose.yaml: web (port 3000), worker, db"
	Notes  []string          `json:"notes,omitempty"`  // guesses and omissions
	Files  map[string][]byte `json:"files,omitempty"`  // generated files by relative path, including module.json
	Module *Module           `json:"module"`           // as the builder will see it, with any Compose file expanded
	Config map[string]string `json:"config,omitempty"` // the variables to store as the module's config
	// Missing lists the required variables that Config lacks. The module is held back until they are set.
	Missing []string `json:"missing,omitempty"`
	// Snapshot holds all files of the source for an image or a pasted Compose file, by name.
	Snapshot map[string][]byte `json:"snapshot,omitempty"`
	// Decisions holds those of Notes that the operator may have to act on.
	Decisions []string `json:"decisions,omitempty"`
}

// OtherNotes returns the notes that need no decision.
func (p *Proposal) OtherNotes() []string {
	return slices.DeleteFunc(slices.Clone(p.Notes), func(note string) bool { return slices.Contains(p.Decisions, note) })
}
