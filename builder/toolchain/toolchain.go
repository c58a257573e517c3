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
	// Version returns the toolchain's version for the recipe hash. It does not depend on the image.
	Version(ctx context.Context) (string, error)
	Compile(ctx context.Context, c Compilation) (compile.Product, error)
}

// Compilation holds the arguments of [Toolchain.Compile].
type Compilation struct {
	Source  []archive.Entry
	Package string // see [compile.Options]
	Scratch string // an empty directory, which must exist for as long as the product is used
	Limit   int64  // maximum size of the product in bytes
	Log     func(line string)
	Options compile.Options
}

func (c Compilation) options() compile.Options {
	options := c.Options
	options.Package, options.Sandbox = cmp.Or(c.Package, options.Package), false
	return options
}

// plan plans the compilation for [Host] or [Container], and refuses one that needs a [Sandbox].
func (c Compilation) plan(language string, at compile.Place) (*compile.Job, error) {
	j, err := compile.PlanWith(language, c.Source, c.options(), at)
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

// proxyEnvironment returns this process's proxy variables in both cases, since tools differ.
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
