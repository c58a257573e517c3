package toolchain

import (
	"cmp"
	"context"
	"os"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
)

// Toolchain compiles bundles of one language.
type Toolchain interface {
	// Version returns the compiler's or interpreter's version, for the recipe hash. It does not identify the
	// container image that provides the toolchain.
	Version(ctx context.Context) (string, error)
	Compile(ctx context.Context, c Compilation) (compile.Product, error)
}

// Compilation holds the arguments of [Toolchain.Compile].
type Compilation struct {
	Source  []archive.Entry
	Package string // what to build: a Go package, or the directory of a Rust workspace member
	Scratch string // an empty working directory; the returned Product reads its files from there
	Limit   int64  // maximum size of the compiled output in bytes
	Log     func(line string)
	Options compile.Options
}

func (c Compilation) compileOptions() compile.Options {
	options := c.Options
	options.Package, options.Sandbox = cmp.Or(c.Package, options.Package), false
	return options
}

// planWithoutBuildKit plans the compilation for a local or container toolchain. It fails if the project needs
// BuildKit.
func (c Compilation) planWithoutBuildKit(language string, at compile.Place) (*compile.Job, error) {
	j, err := compile.PlanWith(language, c.Source, c.compileOptions(), at)
	if err != nil {
		return nil, err
	}
	if j.NeedsSandbox != nil {
		return nil, j.NeedsSandbox
	}
	for i, s := range j.Steps {
		if s.Network {
			j.Steps[i].Env = append(proxyEnvironment(), s.Env...)
		}
	}
	return j, nil
}

// proxyEnvironment returns this process's HTTP proxy variables in both upper and lower case, because tools
// differ in which they read.
func proxyEnvironment() []string {
	var env []string
	for _, upper := range []string{"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"} {
		lower := strings.ToLower(upper)
		if value := cmp.Or(os.Getenv(upper), os.Getenv(lower)); value != "" {
			env = append(env, upper+"="+value, lower+"="+value)
		}
	}
	return env
}
