package builder

import (
	"context"

	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/builder/internal/buildkit"
)

// Probe reports the version of the BuildKit daemon.
//
// Deprecated: Probe used to test how well the container engine isolates image builds, which now run in
// BuildKit.
func (b *Builder) Probe(ctx context.Context) (engine.Findings, error) {
	if b.BuildKit == "" {
		return engine.Findings{}, buildkit.ErrUnavailable
	}
	daemon, err := buildkit.Connect(ctx, b.BuildKit)
	if err != nil {
		return engine.Findings{}, err
	}
	return engine.Findings{Engine: "BuildKit " + daemon.Version}, daemon.Close()
}
