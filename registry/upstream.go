package registry

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/mesh-control/mesh/schema"
)

// UpstreamOptions control how a [Client] reads images from external registries. See [WithUpstream].
type UpstreamOptions struct {
	// Access holds the logins and mirrors of external registries, keyed by the canonical host name from
	// [ParseHost].
	Access schema.BuildAccess
	// Platforms lists the platforms to copy from a multi-platform image by default. If the image has none of
	// them, all its platforms are copied.
	Platforms []string
	// Digests maps image references to the digests that an earlier build used. They replace the lookup of those tags.
	Digests map[string]string
	// Fallbacks maps image references to the digests of stored copies. They are used if a tag cannot be looked up.
	Fallbacks map[string]string
	// Trust lists the images that must be signed. VerifySignature must then be set; it checks one layer of a signature's
	// manifest. It is a field so that only builders link the library for that.
	Trust           TrustRules
	VerifySignature func(keys []string, digest string, annotations map[string]string, content []byte) error
	// Note, if not nil, receives messages for the build log. Duplicates are dropped.
	Note func(line string)
}

// WithUpstream returns a context that makes [Client] calls use the given options. The options differ for each
// build job, so they cannot be stored in the Client, which all jobs share.
func WithUpstream(ctx context.Context, options UpstreamOptions) context.Context {
	return context.WithValue(ctx, upstreamKey{}, &upstreamSession{UpstreamOptions: options})
}

type upstreamKey struct{}

// upstreamSession holds the options and caches shared by all calls that use one context from [WithUpstream].
type upstreamSession struct {
	UpstreamOptions
	documents sync.Map // downloaded OCI manifests by digest, so that none is pulled twice
	noted     sync.Map
	resolved  sync.Map // the digest of each Reference that has a fallback, so that one build gets one result

	allowedCopies sync.Map // see allowCopy
}

func upstreamSessionFromContext(ctx context.Context) *upstreamSession {
	if session, ok := ctx.Value(upstreamKey{}).(*upstreamSession); ok {
		return session
	}
	return &upstreamSession{}
}

// withRecordedDigest adds the digest from [UpstreamOptions.Digests] to a reference that has none.
func (s *upstreamSession) withRecordedDigest(r Reference) Reference {
	if r.Digest == "" {
		r.Digest = findDigest(s.Digests, r)
	}
	return r
}

// findDigest looks a reference up in a map whose keys may spell it differently.
func findDigest(byReference map[string]string, r Reference) string {
	for reference, digest := range byReference {
		if recorded, err := parseReferenceDefaultingToLatest(reference); err == nil && recorded == r {
			return digest
		}
	}
	return ""
}

func (s *upstreamSession) logOncef(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	if _, repeated := s.noted.LoadOrStore(line, true); !repeated && s.Note != nil {
		s.Note(line)
	}
}

// upstreamSource reads an external image. It prefers the manifests and blobs cached in the mesh's
// [UpstreamRepository].
type upstreamSource struct {
	client    *Client
	session   *upstreamSession
	endpoints []externalRepository
}

// locateUpstream resolves an external image to its digest without pulling it. It also returns an
// upstreamSource from which the image can be read.
func (c *Client) locateUpstream(ctx context.Context, r Reference) (upstreamSource, string, error) {
	session := upstreamSessionFromContext(ctx)
	endpoints, err := c.external.repositoriesToTry(r, session.Access)
	from, digest := upstreamSource{client: c, session: session, endpoints: endpoints}, r.Digest
	if err != nil || digest != "" {
		return from, digest, err
	}
	if stored := findDigest(session.Fallbacks, r); stored != "" {
		if _, err := c.readCachedManifest(ctx, stored); err == nil {
			return from, from.resolveOrFallBack(ctx, r, stored), ctx.Err()
		}
	}
	err = c.retry(ctx, func() error {
		return from.tryMirrorThenRegistry(func(e externalRepository) (err error) {
			digest, err = e.resolveTag(ctx, r.Tag)
			return err
		})
	})
	return from, digest, err
}

// fallbackAfter limits the wait for a registry when the mesh has a copy of the image.
const fallbackAfter = 10 * time.Second

// resolveOrFallBack makes one attempt to resolve a tag, and otherwise returns stored. It also pulls a new manifest,
// because a registry that limits pulls still resolves tags.
func (s upstreamSource) resolveOrFallBack(ctx context.Context, r Reference, stored string) (digest string) {
	if known, ok := s.session.resolved.Load(r); ok {
		return known.(string)
	}
	ctx, cancel := context.WithTimeout(ctx, fallbackAfter)
	defer cancel()
	err := s.tryMirrorThenRegistry(func(e externalRepository) (err error) {
		digest, err = e.resolveTag(ctx, r.Tag)
		return err
	})
	if err == nil && digest != stored {
		_, err = s.getRawManifest(ctx, digest)
	}
	if err != nil {
		s.session.logOncef("warning: cannot look up %s, so its stored copy is used: %v", r.taggedName(), err)
		digest = stored
	}
	s.session.resolved.Store(r, digest)
	return digest
}

// tryMirrorThenRegistry calls f for the mirror, if any, and then for the external registry, until one call
// succeeds. It returns the last error.
func (s upstreamSource) tryMirrorThenRegistry(f func(externalRepository) error) error {
	last := len(s.endpoints) - 1
	for _, mirror := range s.endpoints[:last] {
		err := f(mirror)
		if err == nil {
			return nil
		}
		s.session.logOncef("mirror %s failed, trying %s: %v", mirror.host, s.endpoints[last].host, err)
	}
	return f(s.endpoints[last])
}

func (s upstreamSource) getRawManifest(ctx context.Context, digest string) (rawManifest, error) {
	if known, ok := s.session.documents.Load(digest); ok {
		return known.(rawManifest), nil
	}
	found, err := s.client.readCachedManifest(ctx, digest)
	if err != nil {
		err = s.client.retry(ctx, func() error {
			return s.tryMirrorThenRegistry(func(e externalRepository) (err error) {
				found, err = e.getRawManifest(ctx, digest)
				return err
			})
		})
	}
	if err != nil {
		return rawManifest{}, err
	}
	if found.digest() != digest {
		return rawManifest{}, fmt.Errorf("%w: wanted %s, got %s", ErrDigest, digest, found.digest())
	}
	s.session.documents.Store(digest, found)
	return found, nil
}

func (s upstreamSource) openBlob(ctx context.Context, digest string, size int64) (io.ReadCloser, error) {
	body, _, err := s.client.Blob(ctx, UpstreamRepository, digest)
	if err == nil {
		return body, nil
	}
	err = s.tryMirrorThenRegistry(func(e externalRepository) (err error) {
		body, err = e.openBlob(ctx, digest, size)
		return err
	})
	return body, err
}
