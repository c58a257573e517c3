package registry

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/google/go-containerregistry/pkg/v1/remote"
)

const (
	mediaTypeClassicSignature = "application/vnd.dev.cosign.simplesigning.v1+json"
	mediaTypeBundlePrefix     = "application/vnd.dev.sigstore.bundle"
	// mediaTypeStoredSignature is the type of the attachment that keeps a verified signature with the cached image.
	mediaTypeStoredSignature = "application/vnd.mesh.signature.v1"

	maxSignatureSize = 1 << 20
	// maxSignatureReads limits the manifests and blobs that are read from one registry for one image.
	maxSignatureReads = 300
)

// signatureSearch looks for one valid signature of an image.
type signatureSearch struct {
	digest   string
	verify   func(annotations map[string]string, content []byte) error
	found    *Attachment
	problems []string // of the signatures so far
	reads    int
}

func (s *signatureSearch) consider(annotations map[string]string, content []byte) {
	if err := s.verify(annotations, content); err != nil {
		s.problems = append(s.problems, err.Error())
		return
	}
	s.found = &Attachment{
		ArtifactType: mediaTypeStoredSignature, Annotations: annotations,
		Files: []AttachedFile{{Name: "signature", MediaType: mediaTypeStoredSignature, Data: content}},
	}
}

// requireSignature returns nil if a key of the image's trust rule has signed root. It caches the signature and not the
// verdict, so a build needs no external registry, but a removed key has no effect any more.
func (c *Client) requireSignature(ctx context.Context, r Reference, root rawManifest) error {
	session, digest := upstreamSessionFromContext(ctx), root.digest()
	prefix := session.Trust.prefixFor(r, session.Access.Mirrors)
	search := &signatureSearch{digest: digest, verify: func(annotations map[string]string, content []byte) error {
		return session.VerifySignature(session.Trust[prefix], digest, annotations, content)
	}}
	if c.searchStoredSignatures(ctx, search); search.found == nil {
		if err := c.searchExternalSignatures(ctx, r, search); err != nil {
			return fmt.Errorf("read the signature that the trust rule for %s requires: %w", prefix, err)
		}
		if search.found == nil {
			slices.Sort(search.problems)
			problems := cmp.Or(strings.Join(slices.Compact(search.problems), "; "), "it is not signed")
			return fmt.Errorf("%w under the rule for %s: %s (%s)", ErrUntrusted, prefix, problems, digest)
		}
		if _, err := c.Attach(ctx, Subject{Repository: UpstreamRepository, Digest: digest, Size: int64(len(root.data))}, *search.found); err != nil {
			session.logOncef("warning: the next build must fetch the signature again: %v", err)
		}
	}
	session.logOncef("verified the signature of %s/%s@%s with a key for %s", r.Host, r.Path, digest, prefix)
	return nil
}

// searchStoredSignatures treats an error as a cache miss.
func (c *Client) searchStoredSignatures(ctx context.Context, search *signatureSearch) {
	referrers, _ := c.Referrers(ctx, UpstreamRepository, search.digest)
	for _, referrer := range referrers {
		if stored, _, _ := c.Attachment(ctx, UpstreamRepository, referrer.Digest); len(stored.Files) == 1 {
			search.consider(stored.Annotations, stored.Files[0].Data)
		}
	}
}

// searchExternalSignatures tries the mirror, which may have images without their signatures, and then the registry.
func (c *Client) searchExternalSignatures(ctx context.Context, r Reference, search *signatureSearch) error {
	endpoints, err := c.external.repositoriesToTry(r, upstreamSessionFromContext(ctx).Access)
	if err != nil {
		return err
	}
	return c.retry(ctx, func() (err error) {
		for _, e := range endpoints {
			search.reads = 0
			if err = search.inManifest(ctx, e, ReferrersTag(search.digest)+".sig"); search.found == nil {
				err = cmp.Or(err, search.inReferrers(ctx, e))
			}
			if search.found != nil {
				return nil
			}
		}
		return err
	})
}

func (s *signatureSearch) inReferrers(ctx context.Context, e externalRepository) error {
	index, err := remote.Referrers(e.repository.Digest(s.digest), e.remoteOptions(ctx)...)
	if err != nil {
		return e.toStatusError(err)
	}
	list, err := index.IndexManifest()
	if err != nil {
		return permanentError{err}
	}
	for _, referrer := range list.Manifests {
		// In a registry without the referrers API, cosign lists a bundle with the type of its empty config.
		mayBeBundle := cmp.Or(referrer.ArtifactType, emptyType) == emptyType || strings.HasPrefix(referrer.ArtifactType, mediaTypeBundlePrefix)
		if mayBeBundle && s.found == nil {
			err = cmp.Or(err, s.inManifest(ctx, e, referrer.Digest.String()))
		}
	}
	return err
}

var errTooManySignatures = errors.New("the image has too many signatures")

func (s *signatureSearch) inManifest(ctx context.Context, e externalRepository, reference string) error {
	if s.reads++; s.reads > maxSignatureReads {
		return permanentError{errTooManySignatures}
	}
	raw, err := e.getRawManifest(ctx, reference)
	if NotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	var manifest ociManifest
	if err := json.Unmarshal(raw.data, &manifest); err != nil {
		return permanentError{err}
	}
	for _, layer := range manifest.Layers {
		isSignature := layer.MediaType == mediaTypeClassicSignature || strings.HasPrefix(layer.MediaType, mediaTypeBundlePrefix)
		if isSignature && s.found == nil && layer.Size <= maxSignatureSize && IsDigest(layer.Digest) {
			err = cmp.Or(err, s.inLayer(ctx, e, layer))
		}
	}
	return err
}

func (s *signatureSearch) inLayer(ctx context.Context, e externalRepository, layer ociDescriptor) error {
	if s.reads++; s.reads > maxSignatureReads {
		return permanentError{errTooManySignatures}
	}
	body, err := e.openBlob(ctx, layer.Digest, layer.Size)
	if err != nil {
		return err
	}
	defer body.Close()
	content, err := io.ReadAll(io.LimitReader(body, maxSignatureSize))
	if err == nil {
		s.consider(layer.Annotations, content)
	}
	return err
}
