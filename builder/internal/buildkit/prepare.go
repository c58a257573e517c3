package buildkit

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/containerd/platforms"
	"github.com/moby/buildkit/client/llb"
	"github.com/moby/buildkit/frontend/dockerfile/dockerfile2llb"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
	"github.com/moby/buildkit/frontend/dockerui"
	"github.com/moby/buildkit/solver/pb"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Build is a Dockerfile that has been converted to a build graph. It can be run only once.
type Build struct {
	spec    Spec
	id      string // identifies this build's base image store to the BuildKit daemon
	bases   *baseImageStore
	targets []platformTarget
	secrets map[string][]byte // build secrets and network settings that the daemon may request, by BuildKit secret ID

	usesNetwork, usesCacheMounts bool
}

// platformTarget is the build graph and image configuration for one platform.
type platformTarget struct {
	platform           ocispec.Platform
	graph              *pb.Definition
	config, baseConfig []byte
}

// Prepare resolves the Dockerfile's base images and creates its build graph. It needs no daemon.
func Prepare(ctx context.Context, spec Spec) (*Build, error) {
	b := &Build{spec: spec, id: rand.Text(), secrets: map[string][]byte{}}
	var err error
	if b.bases, err = newBaseImageStore(filepath.Join(spec.Dir, "bases"), spec.Resolve); err != nil {
		return nil, err
	}
	for _, platform := range slices.Compact(slices.Sorted(slices.Values(spec.Platforms))) {
		t, err := b.convertDockerfileToLLB(ctx, platform)
		if err != nil {
			return nil, addLineNumberToError(err)
		}
		if t.graph, err = rewriteGraph(t.graph, b.applyPolicy); err != nil {
			return nil, err
		}
		b.targets = append(b.targets, t)
	}
	if b.usesFixedTimes() {
		for i := range b.targets {
			if b.targets[i].graph, err = rewriteGraph(b.targets[i].graph, setFixedCopyTimestamps); err != nil {
				return nil, err
			}
		}
	}
	return b, nil
}

// UsesNetwork reports whether any step of the build has network access.
func (b *Build) UsesNetwork() bool { return b.usesNetwork }

// usesFixedTimes reports whether files in the build context get a constant modification time, for
// reproducibility.
//
// Builds with network access or cache mounts get the current time instead. Tools such as make and cargo
// detect changes by timestamp, so a constant time would make them reuse stale output.
func (b *Build) usesFixedTimes() bool { return !b.usesNetwork && !b.usesCacheMounts }

func (b *Build) convertDockerfileToLLB(ctx context.Context, platformName string) (t platformTarget, err error) {
	if t.platform, err = platforms.Parse(platformName); err != nil {
		return t, err
	}
	t.platform = platforms.Normalize(t.platform)
	caps := pb.Caps.CapSet(pb.Caps.All())
	result, err := dockerfile2llb.Dockerfile2LLB(ctx, b.spec.Dockerfile, dockerfile2llb.ConvertOpt{
		Config: dockerui.Config{
			BuildArgs: maps.Clone(b.spec.Args), Target: b.spec.Target, MultiPlatformRequested: len(b.spec.Platforms) > 1,
			BuildPlatforms: []ocispec.Platform{{OS: "linux", Architecture: runtime.GOARCH}},
		},
		TargetPlatform: &t.platform, MetaResolver: b.bases, LLBCaps: &caps,
		SourceMap: llb.NewSourceMap(nil, "Dockerfile", "Dockerfile", b.spec.Dockerfile),
	})
	if err != nil {
		return t, err
	}
	if base := result.BaseImage; base != nil && base.Architecture != "" && platforms.Normalize(base.Platform).Architecture != t.platform.Architecture {
		return t, fmt.Errorf(`the base image is for %s, but the build is for %s: use a matching base, or set "platforms"`,
			platforms.Format(base.Platform), platformName)
	}
	definition, err := result.State.Marshal(ctx)
	if err != nil {
		return t, err
	}
	t.graph = definition.ToPB()
	if t.config, err = json.Marshal(result.Image); err == nil && result.BaseImage != nil {
		t.baseConfig, err = json.Marshal(result.BaseImage)
	}
	return t, err
}

func addLineNumberToError(err error) error {
	var located *parser.LocationError
	if errors.As(err, &located) && len(located.Locations) > 0 && len(located.Locations[0]) > 0 {
		return &StepError{Line: located.Locations[0][0].Start.Line, Err: err}
	}
	return err
}
