// Package engine is the host's client for Docker and Podman. It uses the Docker API with version negotiation.
//
// The host recognises its containers only by their labels. A container's [Name] merely prevents duplicates: a
// container with that name but without the labels is never modified.
//
// [LabelKey] identifies the mesh. [LabelNode], [LabelModule] and [LabelID] identify the resource, and
// [LabelSpec] identifies its definition. [LabelGeneration] and [LabelEpoch] identify the declaration.
package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/engineread"
)

// Labels of managed containers.
const (
	LabelMesh = "mesh.mesh"
	// LabelKey is the fingerprint of the mesh's declaration signing key. It distinguishes meshes that share a
	// name and an engine.
	LabelKey        = "mesh.key"
	LabelNode       = "mesh.node"
	LabelModule     = "mesh.module"
	LabelID         = "mesh.id"
	LabelSpec       = "mesh.spec"
	LabelEpoch      = "mesh.epoch"
	LabelGeneration = "mesh.generation"
	// LabelRestart is the container label that stores the declared restart policy. The engine's own setting
	// cannot be relied on, because the host clears it on an old container that is kept for rollback.
	LabelRestart = "mesh.restart"
	// LabelHealthcheck is the container label that holds the image's [Healthcheck], encoded as JSON.
	LabelHealthcheck = "mesh.healthcheck"
	// LabelVolume is a volume's name within its module.
	LabelVolume = "mesh.volume"
)

// Container name suffixes. previousSuffix marks an old container that is kept until its replacement is
// healthy. nextSuffix marks a new container that has not yet replaced the old one.
const (
	previousSuffix = ".previous"
	nextSuffix     = ".next"
)

// ErrNotFound is wrapped by errors about a container, image or network that does not exist.
var ErrNotFound = errors.New("not found")

// Engine is a connection to a Docker or Podman daemon. It is safe for concurrent use.
type Engine struct {
	cli *client.Client
	// networking serialises network creation, because concurrent requests could make Docker create two
	// networks with the same name.
	networking sync.Mutex
	// attaching is held for reading while a container is created, so that its networks are not pruned meanwhile.
	attaching sync.RWMutex
	podman    atomic.Pointer[bool] // caches whether the engine is Podman; nil until the engine has responded
	exits     *exitLog
	pauses    *pauseLog

	containerd atomic.Pointer[containerdEndpoint] // nil until a container in that image store has been read
}

// Container is the result of inspecting a container.
type Container struct {
	ID        string
	Name      string
	Image     string // the image's id
	Reference string // the image reference it was created from
	Labels    map[string]string
	Status    string // created, running, restarting, exited, paused, dead
	ExitCode  int
	Error     string // why the engine could not start the container
	Restarts  int
	Started   time.Time
	Finished  time.Time // when the container last exited
	Policy    string    // current restart policy in the engine; "no" while the container is stopped and kept for rollback
	Previous  bool      // set aside for rollback until its replacement is healthy
	Networks  []string  // attached networks, listed even if the container is stopped
	Next      bool      // created under a temporary name, and has not yet replaced the current container

	Program     string // the path of its main process
	StopTimeout int    // seconds; 0 for the engine's default
	User        string // as configured or taken from the image; "" is root
	Address     string // the container's IP address as seen from the node; "" if it has no network or is not running
	PID         int    // the main process; 0 if the container is not running
	Exposed     []int  // TCP ports, sorted
	Mounts      []Mount
	Healthcheck *Healthcheck // the HEALTHCHECK of the container's image; nil if there is none

	MemoryLimit int64   // in bytes; 0 if there is none
	CPULimit    float64 // in cores; 0 if there is none
	PIDLimit    int64   // not positive if there is none
	// LastExit is nil if the container has never exited. Once the engine has restarted the container, it is known only if
	// [Engine.Events] was running at the time of the exit.
	LastExit *Exit
}

// Mount is a volume or bind mount of a container.
type Mount struct {
	Volume         string // the volume's name in the engine; "" for a bind mount
	Source, Target string
	Writable       bool
}

// Resource returns the container's resource id, "<module>/<id>".
func (c Container) Resource() string { return c.Labels[LabelModule] + "/" + c.Labels[LabelID] }

// Running reports whether the container's process is running. It is false during a restart backoff.
func (c Container) Running() bool { return c.Status == "running" }

// Name returns the container name for a resource: "mesh.<node>.<module>.<id>". Names cannot collide, because
// none of the parts may contain a dot.
func Name(node, resource string) string {
	return "mesh." + node + "." + strings.ReplaceAll(resource, "/", ".")
}

// PreviousName returns the name of a container that is set aside for rollback.
func PreviousName(node, resource string) string { return Name(node, resource) + previousSuffix }

// NextName returns the temporary name of a new container that has not yet replaced the current one.
func NextName(node, resource string) string { return Name(node, resource) + nextSuffix }

// Open prepares a connection to the engine at address ("unix:///run/docker.sock"). Nothing
// is sent until the first call, so an engine that is down is not an error here.
func Open(address string) (*Engine, error) {
	cli, err := client.New(client.WithHost(address))
	if err != nil {
		return nil, fmt.Errorf("create client for container engine %s: %w", address, err)
	}
	return &Engine{cli: cli, exits: &exitLog{}, pauses: &pauseLog{}}, nil
}

// Close closes the connections to the engine.
func (e *Engine) Close() error { return e.cli.Close() }

// Answers connects to the engine at address and returns an error if it does not respond.
func Answers(ctx context.Context, address string) error {
	e, err := Open(address)
	if err != nil {
		return err
	}
	defer e.Close()
	return e.Ping(ctx)
}

// Ping returns an error if the engine does not respond.
func (e *Engine) Ping(ctx context.Context) error {
	_, err := e.cli.Ping(ctx, client.PingOptions{NegotiateAPIVersion: true})
	if err != nil {
		return fmt.Errorf("cannot reach container engine: %w", err)
	}
	return nil
}

// Unreachable reports whether err means that the connection to the engine failed.
func Unreachable(err error) bool {
	var call *callError
	return errors.As(err, &call) && !errors.Is(err, context.DeadlineExceeded) &&
		(client.IsErrConnectionFailed(err) || errors.As(err, new(*url.Error)))
}

// List returns the containers that have all of the labels, including stopped ones. It omits those that stay only for their files.
func (e *Engine) List(ctx context.Context, labels map[string]string) ([]Container, error) {
	containers, err := e.ListWithUnsaved(ctx, labels)
	return slices.DeleteFunc(containers, Container.IsUnsaved), err
}

// ListWithUnsaved is like [Engine.List], but includes the containers for which [Container.IsUnsaved] is true.
func (e *Engine) ListWithUnsaved(ctx context.Context, labels map[string]string) ([]Container, error) {
	found, err := engineread.List(ctx, e.cli.ContainerList, client.ContainerListOptions{All: true, Filters: labelFilters(labels)})
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", err)
	}
	var containers []Container
	for _, item := range found.Items {
		if !matchesLabels(item.Labels, labels) {
			continue
		}
		c, err := e.Inspect(ctx, item.ID)
		if errors.Is(err, ErrNotFound) {
			continue // removed since it was listed
		}
		if err != nil {
			return nil, err
		}
		containers = append(containers, c)
	}
	slices.SortFunc(containers, func(a, b Container) int { return strings.Compare(a.Name, b.Name) })
	return containers, nil
}

// Inspect returns the container with the given id or name.
func (e *Engine) Inspect(ctx context.Context, id string) (Container, error) {
	c, err := e.inspect(ctx, id)
	if c.paused() && e.awaitResume(ctx, c.ID) {
		return e.inspectResumed(ctx, id)
	}
	return c, err
}

const defaultStopTimeout = 10 // seconds

func (e *Engine) inspect(ctx context.Context, id string) (Container, error) {
	found, err := e.cli.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return Container{}, wrapEngineError("inspect container", id, err)
	}
	in := found.Container
	c := Container{
		ID: in.ID, Name: strings.TrimPrefix(in.Name, "/"), Image: in.Image, Restarts: in.RestartCount, Program: in.Path,
	}
	if in.Config != nil {
		c.Labels = in.Config.Labels
		c.Reference = in.Config.Image
		if timeout := in.Config.StopTimeout; timeout != nil && *timeout != defaultStopTimeout { // Podman reports the default too
			c.StopTimeout = *timeout
		}
		c.User, c.Exposed, c.Healthcheck = in.Config.User, exposedPorts(in), containerHealthcheck(in.Config)
	}
	c.Address = containerIPAddress(in)
	for _, m := range in.Mounts {
		c.Mounts = append(c.Mounts, Mount{Volume: m.Name, Source: m.Source, Target: path.Clean(m.Destination), Writable: m.RW})
	}
	// An update uses temporary containers for the previous and next versions. Recognise them by full name,
	// not by suffix: an ordinary container with the resource ID "next" also ends in ".next".
	node := c.Labels[LabelNode]
	c.Previous, c.Next = c.Name == PreviousName(node, c.Resource()), c.Name == NextName(node, c.Resource())
	if in.HostConfig != nil {
		c.Policy, c.MemoryLimit = string(in.HostConfig.RestartPolicy.Name), in.HostConfig.Memory
		c.CPULimit = float64(in.HostConfig.NanoCPUs) / 1e9
		c.PIDLimit = *cmp.Or(in.HostConfig.PidsLimit, new(int64))
	}
	if in.NetworkSettings != nil {
		c.Networks = slices.Sorted(maps.Keys(in.NetworkSettings.Networks))
	}
	if in.State != nil {
		c.Status, c.ExitCode, c.Error = string(in.State.Status), in.State.ExitCode, in.State.Error
		if c.Status == "stopped" { // Podman reports "stopped" between a container's exit and its cleanup; Docker calls that "exited"
			c.Status = "exited"
		}
		c.PID = in.State.Pid
		c.Started, _ = time.Parse(time.RFC3339Nano, in.State.StartedAt)
		c.Finished, _ = time.Parse(time.RFC3339Nano, in.State.FinishedAt)
		if c.hasExited() {
			c.LastExit = newExit(c.ExitCode, in.State.OOMKilled || e.exits.oomKilledAfter(c.ID, c.Started))
		} else if c.Restarts > 0 {
			c.LastExit = e.exits.last(c.ID)
		}
	}
	return c, nil
}

// portInUsePattern extracts the port from a bind error. The wording varies by engine and version:
//
//	Bind for 0.0.0.0:8080 failed: port is already allocated
//	failed to bind host port for 0.0.0.0:8080:172.17.0.2:80/tcp: address already in use
//	listen tcp4 :8080: bind: address already in use
var portInUsePattern = regexp.MustCompile(`(?:for|port|tcp[46]?|udp[46]?) \S*?:(\d+)(?:[:/]\S*)? .*(?:port is already allocated|address already in use)`)

// PortTaken is the error returned when a container cannot start because one of its published ports is in use.
type PortTaken struct{ Port int }

func (e *PortTaken) Error() string { return fmt.Sprintf("port %d is already in use", e.Port) }

// Publishing returns the ID and name of the running container that publishes the given port on this machine,
// if there is one.
func (e *Engine) Publishing(ctx context.Context, port int) (Container, bool) {
	found, err := engineread.List(ctx, e.cli.ContainerList, client.ContainerListOptions{})
	if err != nil {
		return Container{}, false
	}
	for _, item := range found.Items {
		for _, p := range item.Ports {
			if int(p.PublicPort) == port && len(item.Names) > 0 {
				return Container{ID: item.ID, Name: strings.TrimPrefix(item.Names[0], "/")}, true
			}
		}
	}
	return Container{}, false
}

// Start starts a container, or resumes a paused one. It succeeds if the container is already running.
func (e *Engine) Start(ctx context.Context, id string) error {
	_, err := e.cli.ContainerStart(ctx, id, client.ContainerStartOptions{})
	if err != nil {
		if found := portInUsePattern.FindStringSubmatch(err.Error()); found != nil {
			port, _ := strconv.Atoi(found[1])
			return &PortTaken{Port: port}
		}
		if c, _ := e.Inspect(ctx, id); c.paused() {
			return e.resumeAll([]string{id})
		}
	}
	return wrapEngineError("start container", id, err)
}

// Stop stops a container using its configured stop signal and timeout.
func (e *Engine) Stop(ctx context.Context, id string) error {
	return e.stop(ctx, id, client.ContainerStopOptions{})
}

// StopWithin is like [Engine.Stop], but overrides the container's stop timeout.
func (e *Engine) StopWithin(ctx context.Context, id string, seconds int) error {
	return e.stop(ctx, id, client.ContainerStopOptions{Timeout: &seconds})
}

func (e *Engine) stop(ctx context.Context, id string, options client.ContainerStopOptions) error {
	return wrapEngineError("stop container", id, retryExitRace(ctx, isStateConflict, func() error {
		_, err := e.cli.ContainerStop(ctx, id, options)
		return err
	}))
}

// Restart stops and starts a container. The engine recreates the bind mounts, so the container sees files
// that were replaced in the meantime.
func (e *Engine) Restart(ctx context.Context, id string) error {
	return wrapEngineError("restart container", id, retryExitRace(ctx, isStateConflict, func() error {
		_, err := e.cli.ContainerRestart(ctx, id, client.ContainerRestartOptions{})
		return err
	}))
}

// conflictRetryDelay is the pause after the engine has refused a call because of a container's state.
const conflictRetryDelay = 50 * time.Millisecond

// retryExitRace repeats an idempotent call for about a second while it fails with an error that retryable
// accepts. An engine can refuse a call if the container exits during it, as a crash-looping one often does.
func retryExitRace(ctx context.Context, retryable func(error) bool, call func() error) error {
	return backoff.Retry(ctx, backoff.Policy{Delay: conflictRetryDelay, Attempts: 21, Retryable: retryable}, call)
}

// Remove removes a container even if it is running, and keeps its anonymous volumes. It succeeds if the
// container does not exist.
func (e *Engine) Remove(ctx context.Context, id string) error {
	return e.removeContainer(ctx, id, false)
}

// RemoveWithVolumes is like [Engine.Remove], but also removes anonymous volumes.
func (e *Engine) RemoveWithVolumes(ctx context.Context, id string) error {
	return e.removeContainer(ctx, id, true)
}

// removeTimeout is how long removeContainer keeps retrying.
const removeTimeout = 20 * time.Second

// removeContainer force-removes a container, and retries if the engine reports a state conflict. Docker
// reports a conflict if a removal is already in progress, and Podman if the container exits or restarts
// during the call.
func (e *Engine) removeContainer(ctx context.Context, id string, removeVolumes bool) error {
	err := backoff.Retry(ctx, backoff.Policy{
		Delay: conflictRetryDelay, Timeout: removeTimeout, Retryable: isStateConflict,
		// Stop a container that keeps restarting. If that fails, the next attempt reports the problem.
		OnRetry: func(error, time.Duration) { _ = e.Stop(ctx, id) },
	}, func() error {
		_, err := e.cli.ContainerRemove(ctx, id, client.ContainerRemoveOptions{Force: true, RemoveVolumes: removeVolumes})
		return err
	})
	if err == nil || cerrdefs.IsNotFound(err) {
		return nil
	}
	return wrapEngineError("remove container", id, cmp.Or(ctx.Err(), err))
}

// isStateConflict reports whether the engine refused a call because of the container's current state.
func isStateConflict(err error) bool {
	return err != nil && (cerrdefs.IsConflict(err) || strings.Contains(err.Error(), "container state improper"))
}

// Rename renames a container.
func (e *Engine) Rename(ctx context.Context, id, name string) error {
	_, err := e.cli.ContainerRename(ctx, id, client.ContainerRenameOptions{NewName: name})
	return wrapEngineError("rename container", id, err)
}

// SetRestart changes a container's restart policy without restarting the container.
//
// Podman 4.3 cannot change the policy, so there SetRestart does nothing and returns nil. The old policy
// matters little, because Podman restarts stopped containers only at boot.
func (e *Engine) SetRestart(ctx context.Context, id, policy string) error {
	// Docker passes the update on to the runtime. If the process has just exited, the result is an internal
	// error whose text depends on how far the runtime got, so every internal error is retried.
	retryable := func(err error) bool { return isStateConflict(err) || cerrdefs.IsInternal(err) }
	err := retryExitRace(ctx, retryable, func() error {
		_, err := e.cli.ContainerUpdate(ctx, id, client.ContainerUpdateOptions{
			RestartPolicy: &container.RestartPolicy{Name: container.RestartPolicyMode(policy)},
		})
		return err
	})
	if cerrdefs.IsNotFound(err) {
		if _, inspectErr := e.Inspect(ctx, id); inspectErr == nil {
			return nil
		}
	}
	return wrapEngineError("update container", id, err)
}

// HasImage returns an image's id and whether the engine has the image.
func (e *Engine) HasImage(ctx context.Context, reference string) (string, bool) {
	image, err := engineread.Image(ctx, e.cli.ImageInspect, reference)
	return image.ID, err == nil
}

// RemoveImage removes an image's tag or digest reference. The engine deletes the image's data once nothing
// else uses it.
func (e *Engine) RemoveImage(ctx context.Context, reference string) error {
	_, err := e.cli.ImageRemove(ctx, reference, client.ImageRemoveOptions{PruneChildren: true})
	return wrapEngineError("remove image", reference, err)
}

// RemoveImages removes all local images that were pulled from the given registry (host:port). Images that a
// container uses are kept and reported in the error.
func (e *Engine) RemoveImages(ctx context.Context, registry string) error {
	_, _, err := e.PruneImages(ctx, registry, nil)
	return err
}

// PruneImages removes the local images that were pulled from the given registry, except those in
// keepReferences. It returns the removed references and the approximate bytes freed.
//
// Images in use by a container are skipped. A nil keepReferences requires every image to be removed, so an
// image in use is then an error.
func (e *Engine) PruneImages(ctx context.Context, registry string, keepReferences map[string]bool) (removed []string, freed int64, err error) {
	found, err := engineread.List(ctx, e.cli.ImageList, client.ImageListOptions{SharedSize: keepReferences != nil})
	if err != nil {
		return nil, 0, fmt.Errorf("list images: %w", err)
	}
	var problems []error
	for _, image := range found.Items {
		// Skip digest references whose repository also has a tag: the engine removes them together with the
		// last tag.
		untagged := slices.DeleteFunc(image.RepoDigests, func(digest string) bool {
			name, _, _ := strings.Cut(digest, "@")
			return slices.ContainsFunc(image.RepoTags, func(tag string) bool { return strings.HasPrefix(tag, name+":") })
		})
		// Remove duplicates, because the containerd image store lists name@digest among both the tags and the
		// digests.
		references, gone := slices.Compact(slices.Sorted(slices.Values(slices.Concat(image.RepoTags, untagged)))), 0
		for _, reference := range references {
			if !strings.HasPrefix(reference, registry+"/") || keepReferences[reference] {
				continue
			}
			err := e.RemoveImage(ctx, reference)
			if err == nil || errors.Is(err, ErrNotFound) {
				removed = append(removed, reference)
				gone++
			} else if keepReferences == nil || !cerrdefs.IsConflict(err) {
				problems = append(problems, err)
			}
		}
		if gone > 0 && gone == len(references) {
			freed += image.Size - max(0, image.SharedSize)
		}
	}
	return removed, freed, errors.Join(problems...)
}

// Tail returns the last lines of a container's log, at most 4 KiB.
func (e *Engine) Tail(ctx context.Context, id string, lines int) string {
	logs, err := e.openLog(ctx, id, client.ContainerLogsOptions{
		ShowStdout: true, ShowStderr: true, Tail: strconv.Itoa(lines),
	})
	if err != nil {
		return ""
	}
	defer logs.Close()
	var text strings.Builder
	_ = copyLog(&text, &text, io.LimitReader(logs, 64<<10))
	return LastLines(text.String(), 4<<10)
}

// LastLines returns at most the last limit bytes of text, starting at a line boundary if possible.
func LastLines(text string, limit int) string {
	text = strings.TrimSpace(text)
	if len(text) <= limit {
		return text
	}
	text = text[len(text)-limit:]
	if _, whole, ok := strings.Cut(text, "\n"); ok {
		return whole
	}
	return text // the text is a single line, so there is no line boundary to cut at
}

// Events calls onChange whenever a container with the given labels starts, exits or is removed. It returns
// when ctx is done or the engine disconnects.
func (e *Engine) Events(ctx context.Context, labels map[string]string, onChange func()) error {
	return e.ModuleEvents(ctx, labels, func(string) { onChange() })
}

// ModuleEvents is like [Engine.Events], but names the container's module. That is empty if the engine's event has no labels.
func (e *Engine) ModuleEvents(ctx context.Context, labels map[string]string, onChange func(module string)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream := e.cli.Events(ctx, client.EventsListOptions{
		Filters: labelFilters(labels).Add("type", "container").Add("event", "die", "died", "start", "destroy", "remove", "oom"), // Podman uses "died" and "remove"
	})
	for {
		select {
		case event := <-stream.Messages:
			e.exits.record(event)
			onChange(event.Actor.Attributes[LabelModule])
		case err := <-stream.Err:
			return fmt.Errorf("watch container engine events: %w", err)
		}
	}
}

func wrapEngineError(verb, subject string, err error) error {
	switch {
	case err == nil:
		return nil
	case cerrdefs.IsNotFound(err):
		return fmt.Errorf("%s %s: %w: %w", verb, subject, ErrNotFound, err)
	}
	return &callError{fmt.Errorf("%s %s: %w", verb, subject, err)}
}

// callError marks an error as coming from the engine, and not, for example, from a health check.
type callError struct{ error }

func (e *callError) Unwrap() error { return e.error }
