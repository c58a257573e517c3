package api

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// The methods for a module's config: variables that its containers and jobs get without a change to module.json.
var (
	// ConfigChange sets and unsets variables. The change is pending until the module is deployed or pushed.
	ConfigChange = Call[ConfigChangeIn, Config]{"config", "change", "mesh:config:write", Mutation}
	// ConfigList lists a module's variables, with the values of the plain ones.
	ConfigList = Call[ConfigRef, Config]{"config", "list", "mesh:config:read", Query}
	// ConfigGet returns the value of a variable, even a secret one. It is a mutation so that it is audited.
	ConfigGet = Call[ConfigGetIn, ConfigValue]{"config", "get", "mesh:config:reveal", Mutation}
)

// ConfigGetIn selects a variable.
type ConfigGetIn struct {
	ConfigRef
	Name string `json:"name"` // of the environment variable
}

// ConfigValue holds the value of a variable.
type ConfigValue struct {
	Value string `json:"value"` // as the next deploy sets it
}

// ConfigRef selects a config.
type ConfigRef struct {
	Module   string `json:"module"`
	Previews bool   `json:"previews,omitempty"` // select the config that all previews of the module share
}

// ConfigChangeIn changes a config in one step.
type ConfigChangeIn struct {
	ConfigRef
	Set   map[string]string `json:"set,omitempty"`   // values by name
	Plain bool              `json:"plain,omitempty"` // the values in Set are not secret, so listings and plans show them
	Unset []string          `json:"unset,omitempty"` // names to remove
}

const maxVariableBytes = 64 << 10

var variableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.-]{0,127}$`)

// Check reports the first variable that the controller would refuse. The error quotes no value.
func (in ConfigChangeIn) Check() error {
	for name, value := range in.Set {
		switch {
		case !variableName.MatchString(name): // not quoted, because it may be part of a secret
			return errors.New("a variable's name has at most 128 letters, digits, underscores, dots and dashes, and starts with a letter or underscore")
		case len(value) > maxVariableBytes:
			return fmt.Errorf("the value of %s is larger than %d KiB", name, maxVariableBytes>>10)
		case strings.ContainsRune(value, 0):
			return fmt.Errorf("the value of %s has a NUL character, which no environment variable can hold; encode it, for example as base64", name)
		}
	}
	return nil
}

// Config lists variables by name.
type Config struct {
	Variables []ConfigVariable `json:"variables"` // sorted by name
	// Removed names the variables that were unset, but which a node still has until the next deploy.
	Removed []string `json:"removed,omitempty"`
}

// ConfigVariable describes a variable without its secret value.
type ConfigVariable struct {
	Name    string    `json:"name"`            // of the environment variable
	Plain   bool      `json:"plain,omitempty"` // it is not secret
	Value   string    `json:"value,omitempty"` // only if it is plain
	Changed time.Time `json:"changed"`         // when it was set
	// Shadowed is set if the module's newest build takes the variable from a provision, a secret or a route instead.
	Shadowed bool `json:"shadowed,omitempty"`
	// Unused is set if the module's newest build comes from a Compose file that gives the variable to no container.
	Unused bool `json:"unused,omitempty"`
	// Pending is set if this value has not been deployed to all of the module's nodes.
	Pending bool `json:"pending,omitempty"`
}

// ConfigRevision identifies the config that a replica gets. Zero means none.
type ConfigRevision struct {
	Own      int `json:"own,omitempty"`      // of the module's config
	Previews int `json:"previews,omitempty"` // for a preview, of the config that it shares with the others
}
