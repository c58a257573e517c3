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

// requireEngine returns [ErrEngineGone], wrapped with a remedy, if the engine does not respond.
func requireEngine(ctx context.Context, config host.Config) error {
	if hostengine.Answers(ctx, config.Engine) == nil {
		return nil
	}
	return fmt.Errorf(`%w at %s; the containers, images and volumes of node %s were not removed.
Start the engine and run uninstall again. If the engine's data no longer exists, delete the installation directory instead`,
		ErrEngineGone, config.Engine, config.Node)
}

// clearEngineWithRetry retries clearEngine after timeouts. Removing large build caches is slow, and the
// engine continues after a request times out.
func clearEngineWithRetry(ctx context.Context, config host.Config) error {
	const retryLimit = 2 * time.Minute
	for start := time.Now(); ; {
		err := clearEngine(ctx, config)
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil || time.Since(start) > retryLimit {
			return err
		}
	}
}

// clearEngine removes the host's images and the builder's objects from the engine. The images are identified
// by the registry address in their names, and the builder's objects by the node name.
func clearEngine(ctx context.Context, config host.Config) error {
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
