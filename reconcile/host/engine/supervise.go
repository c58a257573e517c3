package engine

import (
	"context"
	_ "embed"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/client"
)

// superviseScript runs inside the container, so it also works when the engine stops the container without the host.
//
//go:embed supervise.sh
var superviseScript string

const shell = "/bin/sh"

var (
	trappedSignals = []string{"TERM", "INT", "QUIT", "HUP", "USR1", "USR2", "WINCH"}
	shellVariable  = regexp.MustCompile(`^[A-Za-z_]\w*=`)
)

// supervisorEntrypoint returns the entrypoint that runs d.Supervised, or nil if a shell would change how the program runs.
func (d Definition) supervisorEntrypoint() []string {
	signal := strings.TrimPrefix(d.Resource.StopSignal, "SIG")
	isInteractive := d.Resource.TTY || d.Resource.StdinOpen
	if len(d.Supervised) == 0 || isInteractive || !slices.Contains(trappedSignals, signal) {
		return nil
	}
	// Debian's shell drops a variable such as log.level.
	losesVariable := slices.ContainsFunc(d.Env, func(variable string) bool { return !shellVariable.MatchString(variable) })
	if losesVariable && d.Supervised[0] != shell {
		return nil
	}
	return append([]string{shell, "-c", superviseScript, "mesh", signal}, d.Supervised...)
}

// createSupervised creates a container with the supervisor's entrypoint, or with its own if the image has no shell. An engine shows
// an image's files only through a container.
func (e *Engine) createSupervised(ctx context.Context, d Definition, entrypoint []string) (string, error) {
	supervised := d
	supervised.Resource.Entrypoint = entrypoint
	id, err := e.create(ctx, supervised)
	if err != nil {
		return "", err
	}
	_, statErr := e.cli.ContainerStatPath(ctx, id, client.ContainerStatPathOptions{Path: shell})
	if statErr == nil {
		return id, nil
	}
	if err := e.Remove(ctx, id); err != nil {
		return "", err
	}
	if err := wrapEngineError("inspect the container's", shell, statErr); !errors.Is(err, ErrNotFound) {
		return "", err
	}
	return e.create(ctx, d)
}
