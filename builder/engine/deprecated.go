package engine

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/moby/moby/api/types/build"
	"github.com/moby/moby/client"
)

// BuildSpec describes a build with the engine's classic builder. Context is a tar stream. Network is "none"
// or the name of an engine network.
type BuildSpec struct {
	Context    io.Reader
	Dockerfile string
	Args       map[string]string
	Network    string
	Limits     Limits
	Tag        string
}

// period is the CFS scheduling period for CPU limits, in microseconds.
const period = 100_000

func cpuQuotaPeriod(l Limits) int64 {
	if l.CPUs == 0 {
		return 0
	}
	return period
}

// Build passes a Dockerfile to the engine's classic builder. It does not limit processes, and it
// refuses the network "none" on Podman, which would ignore it.
//
// Deprecated: the builder builds images with BuildKit.
func (e *Engine) Build(ctx context.Context, spec BuildSpec, log func(string)) error {
	about, err := e.About(ctx)
	if err != nil {
		return err
	}
	if spec.Network == "none" && strings.HasPrefix(about, podman) {
		return fmt.Errorf("build image: %s cannot %s; use BuildKit", about, LacksNetwork)
	}
	args := map[string]*string{}
	for name, value := range spec.Args {
		args[name] = &value
	}
	res, err := e.api.ImageBuild(ctx, spec.Context, client.ImageBuildOptions{
		Tags: []string{spec.Tag}, Dockerfile: spec.Dockerfile, BuildArgs: args, NetworkMode: spec.Network,
		Memory: spec.Limits.Memory, MemorySwap: spec.Limits.Memory, CPUPeriod: cpuQuotaPeriod(spec.Limits), CPUQuota: int64(spec.Limits.CPUs * period),
		NoCache: true, Remove: true, ForceRemove: true, Version: build.BuilderV1,
	})
	if err == nil {
		defer res.Body.Close()
		err = logJSONStream(res.Body, log)
	}
	if err != nil {
		return fmt.Errorf("build image: %w", cmp.Or(ctx.Err(), err))
	}
	return nil
}

// Findings lists the isolation features that a container engine lacks, as detected by [Engine.Probe].
type Findings struct {
	Engine string // name and version, such as "Docker 20.10.24"
	Lacks  []Lack
}

// Lack identifies an isolation feature, such as a memory limit, that a container engine fails to enforce
// during image builds. A malicious Dockerfile could use the gap to harm the machine.
type Lack string

// Restrictions that an engine may fail to enforce.
const (
	LacksNetwork Lack = "network"
	LacksMemory  Lack = "memory"
	LacksCancel  Lack = "cancel"
)

// Lacks lists every [Lack] value.
var Lacks = []Lack{LacksNetwork, LacksMemory, LacksCancel}

// String describes the missing isolation feature as a verb phrase, for use after "the engine does not".
func (l Lack) String() string {
	switch l {
	case LacksNetwork:
		return "keep the steps of an image build off the network"
	case LacksMemory:
		return "enforce the memory limit of an image build"
	}
	return "stop a cancelled image build"
}

// Probe reports which isolation features [Engine.Build] lacks on this container engine. It relies on what the
// engine reports about itself, and runs no test build.
//
// Deprecated: the builder builds images with BuildKit.
func (e *Engine) Probe(ctx context.Context) (found Findings, err error) {
	if found.Engine, err = e.About(ctx); err != nil {
		return found, err
	}
	if strings.HasPrefix(found.Engine, podman) {
		found.Lacks = []Lack{LacksNetwork, LacksCancel}
	}
	res, err := e.api.Info(ctx, client.InfoOptions{})
	if err == nil && !res.Info.MemoryLimit {
		found.Lacks = append(found.Lacks, LacksMemory)
	}
	return found, err
}
