package engine

import (
	"context"
	"fmt"

	"github.com/moby/moby/client"
)

// Limits are the resource limits of a container or image build. Zero means unlimited.
type Limits struct {
	Memory    int64   // bytes, including swap
	CPUs      float64 // number of CPUs
	Processes int64   // maximum number of processes in each container
	// FollowAvailable lowers Memory to seven eighths of the memory that is available when a step starts.
	FollowAvailable bool
}

// Root returns the engine's data directory, as a path on the engine's machine.
func (e *Engine) Root(ctx context.Context) (string, error) {
	res, err := e.api.Info(ctx, client.InfoOptions{})
	if err != nil {
		return "", fmt.Errorf("get system information from container engine %s: %w", e.api.DaemonHost(), err)
	}
	return res.Info.DockerRootDir, nil
}
