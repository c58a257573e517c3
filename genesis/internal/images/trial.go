package images

import (
	"context"

	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/registry"
)

// TrialGo names the Go with which the installer tries plugins. No module or builder refers to it.
const TrialGo = "local.mesh/golang:plugin-check"

// ImportTrialGo imports what compiling a release needs, without changing any build: its Go as [TrialGo], and its Go modules.
func (im Importer) ImportTrialGo(ctx context.Context, client *registry.Client, carriedDir string) error {
	shipped, err := carried.ReadIndex(carriedDir)
	if err != nil {
		return err
	}
	for _, image := range shipped {
		if image.Language() == "go" {
			if err := im.push(ctx, client, image, TrialGo); err != nil {
				return err
			}
		}
	}
	return im.ImportGoModules(ctx, carriedDir)
}
