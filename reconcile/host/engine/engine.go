// Package engine is the host's view of a container engine: Docker or Podman, spoken to over
// the Docker API with the version negotiated.
//
// A container of ours is known by its labels and by nothing else: [LabelKey] says which mesh made
// it, [LabelNode], [LabelModule] and [LabelID] which resource it is, [LabelSpec] which definition it was made from,
// [LabelGeneration] and [LabelEpoch] which declaration it came with. The name is derived
// ([Name]) and only prevents two of the same; a container that has the name and not the
// labels belongs to somebody else and is never touched.
package engine

import (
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
)

// The labels of a container of ours.
const (
	LabelMesh = "mesh.mesh"
	// LabelKey is the fingerprint of the key that signs the mesh's declarations: on one engine may be
	// two meshes of one name.
	LabelKey        = "mesh.key"
	LabelNode       = "mesh.node"
	LabelModule     = "mesh.module"
	LabelID         = "mesh.id"
	LabelSpec       = "mesh.spec"
	LabelEpoch      = "mesh.epoch"
	LabelGeneration = "mesh.generation"
	// LabelRestart is the declared restart policy, which a version set aside gives up.
	LabelRestart = "mesh.restart"
	// LabelHealthcheck is the image's [Healthcheck] as JSON.
	LabelHealthcheck = "mesh.healthcheck"
	// LabelVolume is a volume's name within its module.
	LabelVolume = "mesh.volume"
)

// A version that is kept until its successor has proved itself, and one that is made and not
// yet put in its place, have names of their own.
const (
	previousSuffix = ".previous"
	nextSuffix     = ".next"
)

// ErrNotFound is in the chain of errors about a container, image or network that is not there.
var ErrNotFound = errors.New("not found")

// Engine is a connection to one engine. Safe for concurrent use.
type Engine struct {
	cli *client.Client
	// networking serialises network creation, because Docker allows two networks of one name.
	networking sync.Mutex
	podman     atomic.Pointer[bool] // nil until the engine has responded
}

// Container is one container as the engine has it.
type Container struct {
	ID        string
	Name      string
	Image     string // the image's id
	Reference string // what it was made from
	Labels    map[string]string
	Status    string // created, running, restarting, exited, paused, dead
	ExitCode  int
	Error     string // why the engine could not start it
	Restarts  int
	Started   time.Time
	Finished  time.Time // when it last ended
	Policy    string    // by which the engine restarts it now; one set aside has none
	Previous  bool      // kept aside while its successor proves itself
	Networks  []string  // that it is in, running or not
	Next      bool      // made, and not yet put in its place

	User        string // as configured or taken from the image; "" is root
	Address     string // where the node reaches it; "" if it has no network or is not running
	Exposed     []int  // TCP ports, sorted
	Mounts      []Mount
	Healthcheck *Healthcheck // of its image; nil if there is none
}

// Mount is a volume or a path of the node in a container.
type Mount struct {
	Volume         string // the engine's name; "" for a bind mount
	Source, Target string
	Writable       bool
}

// Resource is the id "<module>/<id>" of the resource the container is.
func (c Container) Resource() string { return c.Labels[LabelModule] + "/" + c.Labels[LabelID] }

// Running says that the container's process runs now; a restart back-off is not running.
func (c Container) Running() bool { return c.Status == "running" }

// Name is a container's name. Node, module and id have no dots, so it is unambiguous.
func Name(node, resource string) string {
	return "mesh." + node + "." + strings.ReplaceAll(resource, "/", ".")
}

// PreviousName is where the previous version of a container waits.
func PreviousName(node, resource string) string { return Name(node, resource) + previousSuffix }

// NextName is where a container waits that was made and not yet put in its place.
func NextName(node, resource string) string { return Name(node, resource) + nextSuffix }

// Open prepares a connection to the engine at address ("unix:///run/docker.sock"). Nothing
// is sent until the first call, so an engine that is down is not an error here.
func Open(address string) (*Engine, error) {
	cli, err := client.New(client.WithHost(address))
	if err != nil {
		return nil, fmt.Errorf("open engine %s: %w", address, err)
	}
	return &Engine{cli: cli}, nil
}

// Close ends the connections.
func (e *Engine) Close() error { return e.cli.Close() }

// Answers is the error of an engine, at an address as for [Open], that does not answer now.
func Answers(ctx context.Context, address string) error {
	e, err := Open(address)
	if err != nil {
		return err
	}
	defer e.Close()
	return e.Ping(ctx)
}

// Ping says whether the engine answers.
func (e *Engine) Ping(ctx context.Context) error {
	_, err := e.cli.Ping(ctx, client.PingOptions{NegotiateAPIVersion: true})
	if err != nil {
		return fmt.Errorf("reach container engine: %w", err)
	}
	return nil
}

// Unreachable reports whether err means that the connection to the engine failed.
func Unreachable(err error) bool {
	var call *callError
	return errors.As(err, &call) && !errors.Is(err, context.DeadlineExceeded) &&
		(client.IsErrConnectionFailed(err) || errors.As(err, new(*url.Error)))
}

// List gives the containers that carry all of the labels, stopped ones too.
func (e *Engine) List(ctx context.Context, labels map[string]string) ([]Container, error) {
	found, err := e.cli.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: filters(labels)})
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", err)
	}
	var containers []Container
	for _, item := range found.Items {
		if !carries(item.Labels, labels) {
			continue
		}
		c, err := e.Inspect(ctx, item.ID)
		if errors.Is(err, ErrNotFound) {
			continue // went between the two calls
		}
		if err != nil {
			return nil, err
		}
		containers = append(containers, c)
	}
	slices.SortFunc(containers, func(a, b Container) int { return strings.Compare(a.Name, b.Name) })
	return containers, nil
}

// Inspect gives one container by id or name.
func (e *Engine) Inspect(ctx context.Context, id string) (Container, error) {
	found, err := e.cli.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return Container{}, failed("inspect container", id, err)
	}
	in := found.Container
	c := Container{
		ID: in.ID, Name: strings.TrimPrefix(in.Name, "/"), Image: in.Image, Restarts: in.RestartCount,
	}
	if in.Config != nil {
		c.Labels = in.Config.Labels
		c.Reference = in.Config.Image
		c.User, c.Exposed, c.Healthcheck = in.Config.User, exposedPorts(in), healthcheckOf(in.Config)
	}
	c.Address = addressOf(in)
	for _, m := range in.Mounts {
		c.Mounts = append(c.Mounts, Mount{Volume: m.Name, Source: m.Source, Target: path.Clean(m.Destination), Writable: m.RW})
	}
	// By the whole name: a resource may itself be called "next".
	node := c.Labels[LabelNode]
	c.Previous, c.Next = c.Name == PreviousName(node, c.Resource()), c.Name == NextName(node, c.Resource())
	if in.HostConfig != nil {
		c.Policy = string(in.HostConfig.RestartPolicy.Name)
	}
	if in.NetworkSettings != nil {
		c.Networks = slices.Sorted(maps.Keys(in.NetworkSettings.Networks))
	}
	if in.State != nil {
		c.Status, c.ExitCode, c.Error = string(in.State.Status), in.State.ExitCode, in.State.Error
		if c.Status == "stopped" { // Podman's state between the exit and its cleanup
			c.Status = "exited"
		}
		c.Started, _ = time.Parse(time.RFC3339Nano, in.State.StartedAt)
		c.Finished, _ = time.Parse(time.RFC3339Nano, in.State.FinishedAt)
	}
	return c, nil
}

// taken is what the engines say, in words that differ by release, of a port that is in use:
//
//	Bind for 0.0.0.0:8080 failed: port is already allocated
//	failed to bind host port for 0.0.0.0:8080:172.17.0.2:80/tcp: address already in use
//	listen tcp4 :8080: bind: address already in use
var taken = regexp.MustCompile(`(?:for|port|tcp[46]?|udp[46]?) \S*?:(\d+)(?:[:/]\S*)? .*(?:port is already allocated|address already in use)`)

// PortTaken says that a container cannot start because something listens on a port that it is to
// have of the machine.
type PortTaken struct{ Port int }

func (e *PortTaken) Error() string { return fmt.Sprintf("port %d of the machine is taken", e.Port) }

// Publishing gives the running container that has a port of the machine.
func (e *Engine) Publishing(ctx context.Context, port int) (Container, bool) {
	found, err := e.cli.ContainerList(ctx, client.ContainerListOptions{})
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

// Start starts a container; one that runs already is no error.
func (e *Engine) Start(ctx context.Context, id string) error {
	_, err := e.cli.ContainerStart(ctx, id, client.ContainerStartOptions{})
	if err != nil {
		if found := taken.FindStringSubmatch(err.Error()); found != nil {
			port, _ := strconv.Atoi(found[1])
			return &PortTaken{Port: port}
		}
	}
	return failed("start container", id, err)
}

// Stop stops a container the way its definition says.
func (e *Engine) Stop(ctx context.Context, id string) error {
	_, err := e.cli.ContainerStop(ctx, id, client.ContainerStopOptions{})
	for tries := 0; changingState(err) && tries < 20; tries++ { // Podman, in a crash loop
		time.Sleep(50 * time.Millisecond)
		_, err = e.cli.ContainerStop(ctx, id, client.ContainerStopOptions{})
	}
	return failed("stop container", id, err)
}

// Restart stops and starts a container; its bind mounts are looked up anew.
func (e *Engine) Restart(ctx context.Context, id string) error {
	_, err := e.cli.ContainerRestart(ctx, id, client.ContainerRestartOptions{})
	return failed("restart container", id, err)
}

// Remove removes a container, running or not; its anonymous volumes stay. One that is gone
// already is no error.
func (e *Engine) Remove(ctx context.Context, id string) error { return e.remove(ctx, id, false) }

// RemoveWithVolumes is [Engine.Remove] and removes the volumes that have no name, too.
func (e *Engine) RemoveWithVolumes(ctx context.Context, id string) error {
	return e.remove(ctx, id, true)
}

// removeTimeout bounds the retries of a removal.
const removeTimeout = 20 * time.Second

// remove retries while the container is between two states. Docker refuses a container whose removal is
// already in progress, and Podman one that exits or restarts during the call.
func (e *Engine) remove(ctx context.Context, id string, volumes bool) error {
	for deadline := time.Now().Add(removeTimeout); ; {
		_, err := e.cli.ContainerRemove(ctx, id, client.ContainerRemoveOptions{Force: true, RemoveVolumes: volumes})
		if err == nil || cerrdefs.IsNotFound(err) {
			return nil
		}
		if !changingState(err) || time.Now().After(deadline) {
			return failed("remove container", id, err)
		}
		_ = e.Stop(ctx, id) // ends a crash loop; the next removal reports any error that matters
		select {
		case <-ctx.Done():
			return failed("remove container", id, ctx.Err())
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// changingState reports whether the engine refused a call because of the container's current state.
func changingState(err error) bool {
	return err != nil && (cerrdefs.IsConflict(err) || strings.Contains(err.Error(), "container state improper"))
}

// Rename gives a container another name.
func (e *Engine) Rename(ctx context.Context, id, name string) error {
	_, err := e.cli.ContainerRename(ctx, id, client.ContainerRenameOptions{NewName: name})
	return failed("rename container", id, err)
}

// SetRestart changes the restart policy in place, without touching the process. Podman 4.3 cannot,
// which is no error: it starts nothing by itself that was stopped, but when the machine starts.
func (e *Engine) SetRestart(ctx context.Context, id, policy string) error {
	_, err := e.cli.ContainerUpdate(ctx, id, client.ContainerUpdateOptions{
		RestartPolicy: &container.RestartPolicy{Name: container.RestartPolicyMode(policy)},
	})
	if cerrdefs.IsNotFound(err) {
		if _, there := e.Inspect(ctx, id); there == nil {
			return nil
		}
	}
	return failed("update container", id, err)
}

// HasImage says whether the engine has the image, and its id.
func (e *Engine) HasImage(ctx context.Context, reference string) (string, bool) {
	image, err := e.cli.ImageInspect(ctx, reference)
	return image.ID, err == nil
}

// RemoveImage drops a reference, and the image's data when nothing else uses it.
func (e *Engine) RemoveImage(ctx context.Context, reference string) error {
	_, err := e.cli.ImageRemove(ctx, reference, client.ImageRemoveOptions{PruneChildren: true})
	return failed("remove image", reference, err)
}

// RemoveImages drops every reference to an image of a registry, given as host:port. Those that
// somebody's containers use stay, and are in the error.
func (e *Engine) RemoveImages(ctx context.Context, registry string) error {
	_, _, err := e.PruneImages(ctx, registry, nil)
	return err
}

// PruneImages drops the references to images of a registry but those to keep, and says which and
// about how many bytes that freed. With some to keep, one that a container uses stays and is no error.
func (e *Engine) PruneImages(ctx context.Context, registry string, keep map[string]bool) (removed []string, freed int64, err error) {
	found, err := e.cli.ImageList(ctx, client.ImageListOptions{SharedSize: keep != nil})
	if err != nil {
		return nil, 0, fmt.Errorf("list images: %w", err)
	}
	var problems []error
	for _, image := range found.Items {
		// A digest goes with the last tag of its name.
		alone := slices.DeleteFunc(image.RepoDigests, func(digest string) bool {
			name, _, _ := strings.Cut(digest, "@")
			return slices.ContainsFunc(image.RepoTags, func(tag string) bool { return strings.HasPrefix(tag, name+":") })
		})
		// The containerd image store lists name@digest among both the tags and the digests.
		references, gone := slices.Compact(slices.Sorted(slices.Values(slices.Concat(image.RepoTags, alone)))), 0
		for _, reference := range references {
			if !strings.HasPrefix(reference, registry+"/") || keep[reference] {
				continue
			}
			err := e.RemoveImage(ctx, reference)
			if err == nil || errors.Is(err, ErrNotFound) {
				removed = append(removed, reference)
				gone++
			} else if keep == nil || !cerrdefs.IsConflict(err) {
				problems = append(problems, err)
			}
		}
		if gone > 0 && gone == len(references) {
			freed += image.Size - max(0, image.SharedSize)
		}
	}
	return removed, freed, errors.Join(problems...)
}

// Tail gives the last lines a container wrote, at most 4 KiB.
func (e *Engine) Tail(ctx context.Context, id string, lines int) string {
	logs, err := e.cli.ContainerLogs(ctx, id, client.ContainerLogsOptions{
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

// LastLines gives the end of a text, at most limit bytes of it, from the beginning of a line.
func LastLines(text string, limit int) string {
	text = strings.TrimSpace(text)
	if len(text) <= limit {
		return text
	}
	text = text[len(text)-limit:]
	if _, whole, ok := strings.Cut(text, "\n"); ok {
		return whole
	}
	return text // one long line
}

// Events calls changed whenever a container with the labels starts, dies or goes, until the
// context ends or the engine hangs up.
func (e *Engine) Events(ctx context.Context, labels map[string]string, changed func()) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream := e.cli.Events(ctx, client.EventsListOptions{
		Filters: filters(labels).Add("type", "container").Add("event", "die", "start", "destroy", "oom"),
	})
	for {
		select {
		case <-stream.Messages:
			changed()
		case err := <-stream.Err:
			return fmt.Errorf("follow engine events: %w", err)
		}
	}
}

func failed(verb, subject string, err error) error {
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
