package buildkit

import (
	"context"
	"io"
	"time"

	"github.com/mesh-control/mesh/builder/archive"
)

// epoch is the fixed time of the build context and of an image's history, and the earliest time in a layer. It is in
// 1980 because ZIP files, and so Python wheels and Java archives, cannot store an earlier date.
var epoch = time.Date(1980, time.January, 2, 0, 0, 0, 0, time.UTC)

// Spec describes one build.
type Spec struct {
	Dockerfile []byte
	Context    []archive.Entry
	Args       map[string]string
	Target     string   // stage to build; "" is the last
	Platforms  []string // target platforms, such as "linux/amd64"; must not be empty
	Secrets    map[string][]byte
	// Resolve returns the base image for a fully qualified reference, such as
	// docker.io/library/alpine:latest. Calls are not concurrent.
	Resolve func(ctx context.Context, reference, platform string) (Base, error)

	Scope   string // cache namespace: only builds with the same Scope share RUN results and cache mounts
	NoCache bool
	Network *Network // nil runs every step without a network
	Memory  int64    // bytes per step; 0 is unlimited
	CPUs    float64  // CPU limit per RUN step; 0 is unlimited

	Dir string            // empty directory for temporary files
	Log func(line string) // receives the build output; never called concurrently
}

// Network holds settings for steps that have network access. They are passed as BuildKit
// secrets, so they appear in neither the image nor a cache key.
type Network struct {
	Env   map[string]string // default environment variables; the Dockerfile's own take precedence
	Files map[string][]byte // files to mount in each RUN step, by absolute path
}

// Base is a single-platform image that a Dockerfile refers to.
type Base struct {
	Manifest, Config []byte
	// Open streams a layer and verifies its digest.
	Open func(ctx context.Context, digest string) (io.ReadCloser, error)
}
