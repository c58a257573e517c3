package engine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/grace"
	"github.com/mesh-control/mesh/internal/protocol/pressure"
)

// removeTimeout bounds the removal of a container or volume, which can be slow on a busy disk.
const removeTimeout = time.Minute

// RunSpec describes a one-off container.
type RunSpec struct {
	Image     string
	Command   []string // empty runs the image's default command
	Env       []string
	Directory string
	Network   string
	Limits    Limits
	Mounts    []Mount
	In        []Input               // tar archives to extract into the container before it starts
	Out       string                // optional path to copy out of the container after the command succeeds
	Take      func(io.Reader) error // receives the files copied out of the container, as a tar
}

// Mount mounts a named volume in a container.
type Mount struct {
	Volume   string
	Target   string
	ReadOnly bool
}

// Input is a tar to extract into a directory of the container.
type Input struct {
	Directory string
	Tar       io.Reader
}

// ExitError reports a non-zero exit status.
type ExitError struct{ Status int64 }

func (e *ExitError) Error() string { return fmt.Sprintf("exited with status %d", e.Status) }

// Run creates a container and runs it to completion. It always removes the container.
func (e *Engine) Run(ctx context.Context, spec RunSpec, log func(string)) (err error) {
	id, err := e.createContainer(ctx, spec)
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTimeout)
		defer cancel()
		err = errors.Join(err, e.removeContainer(ctx, id))
	}()
	for _, in := range spec.In {
		if _, err := e.api.CopyToContainer(ctx, id, client.CopyToContainerOptions{DestinationPath: in.Directory, Content: in.Tar}); err != nil {
			return fmt.Errorf("copy input files into container: %w", err)
		}
	}
	if err := e.startAndWait(ctx, id, log); err != nil {
		return err
	}
	if spec.Out == "" {
		return nil
	}
	out, err := e.api.CopyFromContainer(ctx, id, client.CopyFromContainerOptions{SourcePath: spec.Out})
	if err != nil {
		return fmt.Errorf("copy output files from container: %w", err)
	}
	defer out.Content.Close()
	return spec.Take(out.Content)
}

func (e *Engine) createContainer(ctx context.Context, spec RunSpec) (string, error) {
	memory := spec.Limits.CurrentMemory()
	host := &container.HostConfig{
		OomScoreAdj: pressure.BuildOOMScore,
		NetworkMode: container.NetworkMode(spec.Network),
		CapDrop:     []string{"ALL"},
		SecurityOpt: []string{"no-new-privileges"},
		Resources: container.Resources{
			Memory: memory, MemorySwap: memory, NanoCPUs: int64(spec.Limits.CPUs * 1e9),
		},
	}
	if spec.Limits.Processes > 0 {
		host.PidsLimit = &spec.Limits.Processes
	}
	for _, m := range spec.Mounts {
		host.Mounts = append(host.Mounts, mount.Mount{Type: mount.TypeVolume, Source: m.Volume, Target: m.Target, ReadOnly: m.ReadOnly})
	}
	config := &container.Config{
		Image: spec.Image, Env: spec.Env, WorkingDir: spec.Directory, User: "0:0", Labels: map[string]string{Label: e.owner},
	}
	if len(spec.Command) > 0 {
		config.Entrypoint, config.Cmd = spec.Command[:1], spec.Command[1:]
	}
	// The engine creates the container even if the request is cancelled, so wait for the ID needed to remove it.
	createCtx, cancel := grace.After(ctx, cancelGrace)
	defer cancel()
	res, err := e.api.ContainerCreate(createCtx, client.ContainerCreateOptions{Config: config, HostConfig: host})
	if err != nil {
		return "", fmt.Errorf("create container from image %s: %w", spec.Image, err)
	}
	return res.ID, nil
}
