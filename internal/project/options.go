package project

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/schema"
)

// Options specifies a project, and the operator's choices for it.
type Options struct {
	schema.LaunchOptions
	Rules        Rules
	Toolchains   Toolchains // nil without a mesh
	Dir          string
	ComposeFiles []string                    // relative to Dir; empty if the operator named none
	Protected    []inspection.ProtectedPages // the protections that the mesh stores
	// AllowBuildArg reports whether one of Variables may be written to module.json, as a build argument. nil allows none.
	AllowBuildArg func(name string) bool

	image   string // the reference to run, if the project is an image
	lenient bool   // the Compose file replaces one whose module lacks compose.strict
}

// CheckOptions validates the options without reading a project.
func CheckOptions(o schema.LaunchOptions) error {
	for _, provision := range o.With {
		if databaseVariables[provision] == nil {
			return usageError("%s %s: choose from %s", o.Label(schema.OptionWith), provision, strings.Join(slices.Sorted(maps.Keys(databaseVariables)), ", "))
		}
	}
	if o.Port < 0 || o.Port > 65535 {
		return invalidOption(schema.OptionPort, "%s %d: a port is between 1 and 65535", o.Label(schema.OptionPort), o.Port)
	}
	if o.Host == "" {
		return nil
	}
	if err := schema.CheckHostName(o.Host); err != nil {
		return invalidOption(schema.OptionHost, "%s: %v", o.Label(schema.OptionHost), err)
	}
	return nil
}

func invalidOption(option schema.LaunchOption, format string, args ...any) error {
	return &schema.LaunchError{Usage: true, Option: option, Message: fmt.Sprintf(format, args...)}
}

func usageError(format string, args ...any) error { return invalidOption("", format, args...) }
