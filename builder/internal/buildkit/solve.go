package buildkit

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/platforms"
	"github.com/moby/buildkit/client"
	"github.com/moby/buildkit/exporter/containerimage/exptypes"
	"github.com/moby/buildkit/frontend/dockerui"
	gateway "github.com/moby/buildkit/frontend/gateway/client"
	gatewaypb "github.com/moby/buildkit/frontend/gateway/pb"
	"github.com/moby/buildkit/session"
	"github.com/moby/buildkit/session/secrets/secretsprovider"
	"github.com/moby/buildkit/solver/errdefs"
	"github.com/moby/buildkit/util/grpcerrors"
	"github.com/tonistiigi/fsutil"
	"google.golang.org/grpc/codes"
)

// compatibilityVersion pins BuildKit's image output format, so that upgrading BuildKit does not change image
// digests.
const compatibilityVersion = 30

// Files runs the build and writes the target stage's file system to dir.
func (b *Build) Files(ctx context.Context, d *Daemon, dir string) error {
	_, err := b.runBuildOnDaemon(ctx, d, client.ExportEntry{Type: client.ExporterLocal, OutputDir: dir})
	return err
}

func (b *Build) runBuildOnDaemon(ctx context.Context, d *Daemon, export client.ExportEntry) (*client.SolveResponse, error) {
	files, err := b.writeBuildContext(ctx)
	if err != nil {
		return nil, fmt.Errorf("write the build context: %w", err)
	}
	log, statuses := newProgressLogger(b.spec.Log), make(chan *client.SolveStatus)
	var logging sync.WaitGroup
	logging.Go(func() { log.logStatusUpdates(statuses) })
	response, err := d.client.Build(ctx, client.SolveOpt{
		Exports:              []client.ExportEntry{export},
		CompatibilityVersion: compatibilityVersion,
		SharedKey:            b.hashCacheScope(),
		LocalMounts:          map[string]fsutil.FS{dockerui.DefaultLocalNameContext: files},
		OCIStores:            map[string]content.Store{b.id: b.bases},
		Session:              []session.Attachable{secretsprovider.FromMap(b.secrets)},
	}, "mesh", b.submitGraphs, statuses)
	logging.Wait()
	if err != nil {
		return nil, classifyBuildError(ctx, err, log)
	}
	return response, nil
}

// submitGraphs sends each platform's graph and image configuration to the daemon.
func (b *Build) submitGraphs(ctx context.Context, c gateway.Client) (*gateway.Result, error) {
	result := gateway.NewResult()
	var exported exptypes.Platforms
	for _, t := range b.targets {
		solved, err := c.Solve(ctx, gateway.SolveRequest{Definition: t.graph})
		if err != nil {
			return nil, err
		}
		id, suffix := platforms.Format(t.platform), ""
		if len(b.targets) == 1 {
			result.SetRef(solved.Ref)
		} else {
			suffix = "/" + id
			result.AddRef(id, solved.Ref)
		}
		result.AddMeta(exptypes.ExporterImageConfigKey+suffix, t.config)
		if t.baseConfig != nil {
			result.AddMeta(exptypes.ExporterImageBaseConfigKey+suffix, t.baseConfig)
		}
		exported.Platforms = append(exported.Platforms, exptypes.Platform{ID: id, Platform: t.platform})
	}
	data, err := json.Marshal(exported)
	if err != nil {
		return nil, err
	}
	result.AddMeta(exptypes.ExporterPlatformsKey, data)
	return result, nil
}

func classifyBuildError(ctx context.Context, err error, log *progressLogger) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	// Our context is still active, so a cancellation means that the daemon is shutting down.
	if code := grpcerrors.Code(err); code == codes.Unavailable || code == codes.Canceled {
		return fmt.Errorf("%w: it stopped during the build: %w", ErrUnavailable, err)
	}
	failed := &StepError{Err: err, Output: log.outputOfFailedSteps()}
	if exit, ok := errors.AsType[*gatewaypb.ExitError](err); ok {
		failed.ExitCode = int(exit.ExitCode)
	}
	if sources := errdefs.Sources(err); len(sources) > 0 && len(sources[0].Ranges) > 0 {
		failed.Line = int(sources[0].Ranges[0].GetStart().GetLine())
	}
	return failed
}
