package toolchain

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/registry"
)

// Container compiles in containers of a toolchain image: each step in one of its own, all on
// one volume that goes with the compilation. Files go in and out by the engine's archive API.
type Container struct {
	Language string
	Engine   *engine.Engine
	Registry *registry.Client
	Owner    string // the builder's name; volumes are called after it
	Image    string // reference with tag or digest, as "docker.io/library/golang:1.26@sha256:…", or an image of the mesh
	Work     string // directory for the image on its way to the engine; what is left there is swept by its owner
	Proxy    string // as of [Host]
	Private  string // as of [Host]
	CABundle string // as of [Host]
	Limits   engine.Limits
	Log      *slog.Logger // nil says nothing

	mu      sync.Mutex
	version string
	pinned  string // reference that the version is of: Image, or what that means by digest where the mesh built it
	digest  string // of the image
}

// inside is where a compilation's volume stands in a container.
const inside = "/mesh"

// CachePath is where the cache of this name, one of [compile.Caches], stands in a container. It begins
// with what an image has there.
func CachePath(name string) string { return path.Join("/cache", name) }

// images is the name of a builder's toolchain images inside the engine; each has a tag.
func images(owner string) string { return "mesh-toolchain/" + owner }

// tag is the name of the toolchain image inside the engine, once it is known which one it is.
func (c *Container) tag() string {
	return images(c.Owner) + ":" + c.Language + "-" + strings.TrimPrefix(c.digest, "sha256:")[:12]
}

// CacheAge is how long a cache is kept. Nothing in it says whether a module still needs it, so
// it is begun anew, and holds what was fetched since.
const CacheAge = 30 * 24 * time.Hour

func cacheVolume(owner, language, name string) string {
	return "mesh-" + owner + "-" + language + "-" + name
}

// Forget removes from an engine what its builder kept there for languages that it has no toolchain
// for any more.
func Forget(ctx context.Context, e *engine.Engine, has map[string]Toolchain) error {
	var errs []error
	for _, language := range compile.Languages() {
		if _, container := has[language].(*Container); container {
			continue
		}
		errs = append(errs, e.RemoveTags(ctx, images(e.Owner()), language+"-", ""))
		for _, name := range compile.Caches(language) {
			errs = append(errs, e.RemoveVolume(ctx, cacheVolume(e.Owner(), language, name)))
		}
	}
	return errors.Join(errs...)
}

func (c *Container) path() string {
	return "PATH=" + strings.Join(append(slices.Clone(compile.Path(c.Language)), "/usr/bin", "/bin"), ":")
}

// Version implements [Toolchain]. The first call brings the image to the engine, from the
// mesh's registry, where the reference is pinned to a digest for all builders. Of an image that
// the mesh built each call takes the newest, and what is compiled until the next is compiled in that.
func (c *Container) Version(ctx context.Context) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.settle(ctx)
}

// settle is [Container.Version] for whoever holds the lock.
func (c *Container) settle(ctx context.Context) (string, error) {
	pinned, err := c.Registry.ByDigest(ctx, c.Image)
	if err != nil {
		return "", fmt.Errorf("find toolchain image %s: %w", c.Image, err)
	}
	if pinned == c.pinned && c.version != "" {
		return c.version, nil
	}
	c.pinned, c.version = pinned, ""
	if err := c.load(ctx); err != nil {
		return "", fmt.Errorf("bring toolchain image %s to the engine: %w", c.Image, err)
	}
	asks, steady := compile.Asks(c.Language)
	env := append([]string{c.path(), "GOCACHE=off", "HOME=/dev/null", "npm_config_logs_max=0", "npm_config_cache=/tmp"}, steady...)
	var lines []string
	for _, ask := range asks {
		var out []string
		err := c.Engine.Run(ctx, engine.RunSpec{Image: c.tag(), Command: ask, Network: "none", Env: env}, func(line string) { out = append(out, line) })
		if err != nil {
			return "", fmt.Errorf("run %s in %s: %w: %s", strings.Join(ask, " "), c.Image, err, strings.Join(out, "; "))
		}
		lines = append(lines, strings.TrimSpace(strings.Join(out, "\n")))
	}
	version, err := compile.Version(c.Language, lines)
	if err != nil {
		return "", fmt.Errorf("%s: %w", c.Image, err)
	}
	c.version = version
	return version, nil
}

// stay sees that the image is in the engine, also in one that was tidied up since.
func (c *Container) stay(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.version == "" {
		if _, err := c.settle(ctx); err != nil {
			return err
		}
	}
	there, err := c.Engine.Has(ctx, c.tag())
	if err != nil || there {
		return err
	}
	if err := c.load(ctx); err != nil {
		return fmt.Errorf("bring toolchain image %s to the engine: %w", c.Image, err)
	}
	return nil
}

func (c *Container) load(ctx context.Context) error {
	platform := "linux/" + runtime.GOARCH
	pinned, err := c.Registry.Pin(ctx, c.pinned, platform, repository(c.Language))
	if err != nil {
		return err
	}
	if c.Log != nil {
		c.Log.Info("toolchain image", "language", c.Language, "image", c.Image, "digest", pinned.Digest)
	}
	c.digest = pinned.Digest
	if there, err := c.Engine.Has(ctx, c.tag()); err != nil || there {
		return errors.Join(err, c.forgetOthers(ctx))
	}
	dir, err := os.MkdirTemp(c.Work, "toolchain-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	r, w := io.Pipe()
	saved := make(chan error, 1)
	go func() {
		_, err := c.Registry.SaveImage(ctx, pinnedImage(c.Language, c.Image, c.digest).Stored, platform, c.tag(), dir, w)
		w.CloseWithError(err)
		saved <- err
	}()
	err = c.Engine.Load(ctx, r)
	r.CloseWithError(io.ErrClosedPipe)
	if why := <-saved; why != nil && !errors.Is(why, io.ErrClosedPipe) {
		return why
	}
	return errors.Join(err, c.forgetOthers(ctx))
}

// forgetOthers removes the images that the language was compiled in before.
func (c *Container) forgetOthers(ctx context.Context) error {
	return c.Engine.RemoveTags(ctx, images(c.Owner), c.Language+"-", c.tag())
}

// Compile implements [Toolchain].
func (c *Container) Compile(ctx context.Context, job Compilation) (compile.Product, error) {
	at := compile.Place{
		Src: inside + "/src", Out: inside + "/out", Home: inside + "/home", Tmp: inside + "/tmp",
		Cache: CachePath, Proxy: c.Proxy, Private: c.Private,
	}
	if c.CABundle != "" {
		at.Certificates = inside + "/ca.pem"
	}
	j, err := job.plan(c.Language, at)
	if err != nil {
		return compile.Product{}, err
	}
	if len(j.Steps) == 0 {
		return j.Finish(job.Source)
	}
	if err := c.stay(ctx); err != nil {
		return compile.Product{}, err
	}
	job.Log("compiled in " + c.Image + ", " + c.digest)
	product := filepath.Join(job.Scratch, "product")
	if err := c.steps(ctx, job, at, j, product); err != nil {
		return compile.Product{}, err
	}
	entries, err := walk(product)
	if err != nil {
		return compile.Product{}, err
	}
	made, err := j.Finish(entries)
	made.Image, made.ImageDigest = c.Image, c.digest
	return made, err
}

// steps runs them on a volume that holds the source, and takes what they leave.
func (c *Container) steps(ctx context.Context, job Compilation, at compile.Place, j *compile.Job, product string) (err error) {
	input := filepath.Join(job.Scratch, "input.tar")
	if err := c.writeInput(input, j.Source); err != nil {
		return err
	}
	volume, err := c.Engine.MakeVolume(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Engine.RemoveVolume(ctx, volume)) }()
	for _, name := range compile.Caches(c.Language) {
		if err := c.Engine.ExpireVolume(ctx, cacheVolume(c.Owner, c.Language, name), CacheAge); err != nil {
			return err
		}
	}
	for i, s := range j.Steps {
		spec := engine.RunSpec{
			Image: c.tag(), Command: s.Args, Directory: s.Directory(at), Limits: c.Limits, Network: "none",
			Env:    append([]string{c.path(), "HOME=" + at.Home, "TMPDIR=" + at.Tmp}, s.Env...),
			Mounts: []engine.Mount{{Volume: volume, Target: inside}},
		}
		if s.Network {
			spec.Network = "bridge"
		}
		for _, name := range compile.Caches(c.Language) {
			spec.Mounts = append(spec.Mounts, engine.Mount{
				Volume: cacheVolume(c.Owner, c.Language, name), Target: at.Cache(name), ReadOnly: !s.Caches,
			})
		}
		var in *os.File
		if i == 0 {
			if in, err = os.Open(input); err != nil {
				return err
			}
			spec.In = []engine.Input{{Directory: inside, Tar: in}}
		}
		if i == len(j.Steps)-1 {
			spec.Out, spec.Take = j.Collect, func(r io.Reader) error { return unpack(r, product, job.Limit) }
		}
		said := &heard{log: job.Log}
		err := c.Engine.Run(ctx, spec, said.say)
		if in != nil {
			in.Close()
		}
		var exit *engine.ExitError
		if errors.As(err, &exit) {
			err = &exitError{program: s.Args[0], status: exit.Status, said: said.line}
		}
		if err != nil {
			return stepFailed(s, err)
		}
	}
	return nil
}

// writeInput packs what the volume begins with.
func (c *Container) writeInput(name string, source []archive.Entry) error {
	all := make([]archive.Entry, 0, len(source)+5)
	for _, e := range source {
		e.Name = path.Join("src", e.Name)
		all = append(all, e)
	}
	for _, dir := range []string{"src", "out", "home", "tmp"} {
		all = append(all, archive.Entry{Name: dir, Kind: archive.Directory})
	}
	if c.CABundle != "" {
		ca, err := os.ReadFile(c.CABundle)
		if err != nil {
			return fmt.Errorf("read CA bundle: %w", err)
		}
		all = append(all, archive.Text("ca.pem", string(ca)))
	}
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(archive.PackContext(f, all), f.Close())
}
