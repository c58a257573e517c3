package uninstall

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/reconcile/host"
	hostengine "github.com/mesh-control/mesh/reconcile/host/engine"
)

// ErrEngineGone means that containers or images could not be removed because the container engine is
// unreachable.
var ErrEngineGone = errors.New("the container engine is not responding")

// requireEngine returns [ErrEngineGone], wrapped with a remedy, if the node has an engine that does not respond.
func requireEngine(ctx context.Context, config host.Config) error {
	if config.Engine == "" || hostengine.Answers(ctx, config.Engine) == nil {
		return nil
	}
	return fmt.Errorf(`%w at %s; the containers, images and volumes of node %s were not removed.
Start the engine and run uninstall again. If the engine's data no longer exists, delete the installation directory instead`,
		ErrEngineGone, config.Engine, config.Node)
}

// removeImagesAndCachesWithRetry retries removeImagesAndCaches after timeouts. Removing large build caches is
// slow, and the container engine continues the removal after a request times out.
func removeImagesAndCachesWithRetry(ctx context.Context, config host.Config) error {
	const retryLimit = 2 * time.Minute
	for start := time.Now(); ; {
		err := removeImagesAndCaches(ctx, config)
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil || time.Since(start) > retryLimit {
			return err
		}
	}
}

// removeImagesAndCaches removes from the container engine the images that the host pulled and everything that
// this node's builder created, such as build caches. It recognises pulled images by their name prefix, which
// is the address of the host's registry proxy.
func removeImagesAndCaches(ctx context.Context, config host.Config) error {
	hostEngine, err := hostengine.Open(config.Engine)
	if err != nil {
		return err
	}
	defer hostEngine.Close()
	buildEngine, err := engine.Open(config.Engine, config.Node)
	if err != nil {
		return err
	}
	defer buildEngine.Close()
	return errors.Join(buildEngine.Forget(ctx), toolchain.Forget(ctx, buildEngine, nil), hostEngine.RemoveImages(ctx, config.ProxyAddress()))
}
