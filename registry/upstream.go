package registry

import (
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/mesh-control/mesh/schema"
)

// UpstreamOptions control how one build or check reads images from outside the mesh.
type UpstreamOptions struct {
	// Access has the logins and mirrors, by the host that [ParseHost] returns.
	Access schema.BuildAccess
	// Platforms are copied from a multi-platform image when the caller names none. If the
	// image has none of them, it is copied whole.
	Platforms []string
	// Note receives lines for the build log, each once. It may be nil.
	Note func(line string)
}

// WithUpstream returns a context whose [Client] calls use the options. They travel in the
// context because they belong to one job, while all jobs and toolchains share a client.
func WithUpstream(ctx context.Context, options UpstreamOptions) context.Context {
	return context.WithValue(ctx, upstreamKey{}, &upstreamSession{UpstreamOptions: options})
}

type upstreamKey struct{}

// upstreamSession is the state that the calls under one [WithUpstream] share.
type upstreamSession struct {
	UpstreamOptions
	documents sync.Map // by digest, so that none is pulled twice
	noted     sync.Map
}

func sessionOf(ctx context.Context) *upstreamSession {
	if session, ok := ctx.Value(upstreamKey{}).(*upstreamSession); ok {
		return session
	}
	return &upstreamSession{}
}

func (s *upstreamSession) notef(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	if _, repeated := s.noted.LoadOrStore(line, true); !repeated && s.Note != nil {
		s.Note(line)
	}
}

// upstreamSource reads an external image, taking every part that it can from [UpstreamRepository].
type upstreamSource struct {
	client    *Client
	session   *upstreamSession
	endpoints []endpoint
}

// locateUpstream returns the source and the digest of an external image without pulling it.
func (c *Client) locateUpstream(ctx context.Context, r Reference) (upstreamSource, string, error) {
	session := sessionOf(ctx)
	endpoints, err := c.external.endpoints(r, session.Access)
	from, digest := upstreamSource{client: c, session: session, endpoints: endpoints}, r.Digest
	if err != nil || digest != "" {
		return from, digest, err
	}
	err = c.retry(ctx, func() error {
		return from.tryEndpoints(func(e endpoint) (err error) {
			digest, err = e.resolveTag(ctx, r.Tag)
			return err
		})
	})
	return from, digest, err
}

// tryEndpoints calls f for each endpoint until one succeeds, and returns the last error.
func (s upstreamSource) tryEndpoints(f func(endpoint) error) error {
	last := len(s.endpoints) - 1
	for _, mirror := range s.endpoints[:last] {
		err := f(mirror)
		if err == nil {
			return nil
		}
		s.session.notef("mirror %s failed, trying %s: %v", mirror.host, s.endpoints[last].host, err)
	}
	return f(s.endpoints[last])
}

func (s upstreamSource) getDocument(ctx context.Context, digest string) (document, error) {
	if known, ok := s.session.documents.Load(digest); ok {
		return known.(document), nil
	}
	found, err := s.client.readCachedDocument(ctx, digest)
	if err != nil {
		err = s.client.retry(ctx, func() error {
			return s.tryEndpoints(func(e endpoint) (err error) {
				found, err = e.getDocument(ctx, digest)
				return err
			})
		})
	}
	if err != nil {
		return document{}, err
	}
	if found.digest() != digest {
		return document{}, fmt.Errorf("%w: wanted %s, got %s", ErrDigest, digest, found.digest())
	}
	s.session.documents.Store(digest, found)
	return found, nil
}

func (s upstreamSource) openBlob(ctx context.Context, digest string, size int64) (io.ReadCloser, error) {
	body, _, err := s.client.Blob(ctx, UpstreamRepository, digest)
	if err == nil {
		return body, nil
	}
	err = s.tryEndpoints(func(e endpoint) (err error) {
		body, err = e.openBlob(ctx, digest, size)
		return err
	})
	return body, err
}
