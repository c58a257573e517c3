package engine

import (
	"context"
	"fmt"

	"github.com/moby/moby/client"
)

// Limits bound what a container or an image build uses. Zero is no limit.
type Limits struct {
	Memory    int64   // bytes; swap is not added to it
	CPUs      float64 // processors
	Processes int64   // of one container
}

// Root is the directory the engine keeps everything in, on its own machine.
func (e *Engine) Root(ctx context.Context) (string, error) {
	res, err := e.api.Info(ctx, client.InfoOptions{})
	if err != nil {
		return "", fmt.Errorf("ask container engine %s about itself: %w", e.api.DaemonHost(), err)
	}
	return res.Info.DockerRootDir, nil
}
