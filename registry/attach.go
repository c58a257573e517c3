package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// Subject is the OCI manifest that an attachment, such as an SBOM, describes. It need not be published yet.
type Subject struct {
	Repository string
	Digest     string
	Size       int64 // size of the manifest
}

// Attachment is an OCI artifact that describes a [Subject], such as its provenance.
type Attachment struct {
	ArtifactType string
	Annotations  map[string]string
	Files        []AttachedFile
}

// AttachedFile is a part of an [Attachment], at most [MaxAttachedFile] bytes.
type AttachedFile struct {
	Name      string // unique in the attachment
	MediaType string
	Data      []byte
}

// MaxAttachedFile is the size limit for reading a file of an attachment.
const MaxAttachedFile = 64 << 20

// Referrer identifies one attachment of a manifest, as listed in that manifest's OCI referrers index.
type Referrer struct {
	Digest       string
	ArtifactType string
	Annotations  map[string]string
}

// ErrNotAttached means that an OCI manifest has no "subject" field, so it is not an attachment of another
// manifest.
var ErrNotAttached = errors.New("not an attachment: the OCI manifest has no subject field")

// titleAnnotation is the annotation that holds a layer's file name.
const titleAnnotation = "org.opencontainers.image.title"

// referrersAttempts is how many times to try adding an attachment to an OCI referrers index. An attempt can
// be lost when another client writes the index at the same time.
const referrersAttempts = 5

// Attach uploads an attachment, such as an SBOM, and returns its digest. The attachment becomes an OCI
// referrer of the subject manifest, which need not exist yet. Attach is idempotent: the same arguments always
// give the same digest.
func (c *Client) Attach(ctx context.Context, to Subject, a Attachment) (string, error) {
	digest, err := c.uploadAttachment(ctx, to, a)
	if err != nil {
		return "", fmt.Errorf("store attachment of type %s for manifest %s@%s: %w", a.ArtifactType, to.Repository, to.Digest, err)
	}
	return digest, nil
}

func (c *Client) uploadAttachment(ctx context.Context, to Subject, a Attachment) (string, error) {
	if err := checkRepoAndDigest(to.Repository, to.Digest); err != nil {
		return "", err
	}
	m := ociManifest{
		SchemaVersion: 2, MediaType: mediaTypeImage, ArtifactType: a.ArtifactType, Annotations: a.Annotations, Config: emptyDescriptor,
		Subject: &ociDescriptor{MediaType: mediaTypeImage, Digest: to.Digest, Size: to.Size},
	}
	if err := c.pushBytes(ctx, to.Repository, []byte(emptyBody)); err != nil {
		return "", err
	}
	for _, file := range a.Files {
		if err := c.pushBytes(ctx, to.Repository, file.Data); err != nil {
			return "", err
		}
		m.Layers = append(m.Layers, ociDescriptor{
			MediaType: file.MediaType, Digest: schema.Digest(file.Data), Size: int64(len(file.Data)), Annotations: map[string]string{titleAnnotation: file.Name},
		})
	}
	data, err := schema.Canonical(m)
	if err != nil {
		return "", err
	}
	d := rawManifest{mediaType: mediaTypeImage, data: data}
	if err := c.putManifest(ctx, to.Repository, ContentTag(d.digest()), d); err != nil {
		return "", err
	}
	c.referrers.Lock()
	defer c.referrers.Unlock()
	return d.digest(), c.addReferrer(ctx, to, ociDescriptor{
		MediaType: mediaTypeImage, Digest: d.digest(), Size: int64(len(data)), ArtifactType: a.ArtifactType, Annotations: a.Annotations,
	})
}

// addReferrer adds entry to an OCI manifest's referrers index, which lists the manifest's attachments.
//
// Registries have no compare-and-swap, so a concurrent writer may overwrite the index. addReferrer therefore
// reads the index back and retries if entry is missing. An overwrite after that check can still lose the
// entry, but the attachment remains readable by its digest.
func (c *Client) addReferrer(ctx context.Context, to Subject, entry ociDescriptor) error {
	for range referrersAttempts {
		index, err := c.readReferrers(ctx, to.Repository, to.Digest)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(index.Manifests, func(d ociDescriptor) bool { return d.Digest == entry.Digest }) {
			return nil
		}
		index.Manifests = append(index.Manifests, entry)
		data, err := schema.Canonical(index)
		if err != nil {
			return err
		}
		if err := c.putManifest(ctx, to.Repository, ReferrersTag(to.Digest), rawManifest{mediaType: mediaTypeIndex, data: data}); err != nil {
			return err
		}
	}
	return errors.New("update the OCI referrers index that lists a manifest's attachments: too many concurrent writes")
}

// ociIndex is an OCI image index (image-spec 1.1).
type ociIndex struct {
	SchemaVersion int             `json:"schemaVersion"`
	MediaType     string          `json:"mediaType"`
	Manifests     []ociDescriptor `json:"manifests"`
}

// supersededIndexDigests returns the digests of the earlier versions of the OCI referrers index d, or nil if
// d is not such an index.
//
// A referrers index lists a manifest's attachments. Adding an attachment uploads a new index and leaves the
// old one in the registry. Entries are only ever appended, so each old version is a prefix of d.
func supersededIndexDigests(d rawManifest) ([]string, error) {
	if d.mediaType != mediaTypeIndex {
		return nil, nil
	}
	var index ociIndex
	if err := json.Unmarshal(d.data, &index); err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(index.Manifests, func(entry ociDescriptor) bool { return entry.ArtifactType != "" }) {
		return nil, nil
	}
	var earlier []string
	for n := 1; n < len(index.Manifests); n++ {
		before := index
		before.Manifests = index.Manifests[:n]
		data, err := schema.Canonical(before)
		if err != nil {
			return nil, err
		}
		earlier = append(earlier, schema.Digest(data))
	}
	return earlier, nil
}

// readReferrers returns the OCI referrers index, which lists the attachments of the manifest with the given
// digest. It returns an empty index if there is none.
func (c *Client) readReferrers(ctx context.Context, repository, digest string) (ociIndex, error) {
	index := ociIndex{SchemaVersion: 2, MediaType: mediaTypeIndex, Manifests: []ociDescriptor{}}
	d, err := c.getRawManifest(ctx, repository, ReferrersTag(digest))
	if NotFound(err) {
		return index, nil
	}
	if err != nil {
		return index, err
	}
	if d.mediaType != mediaTypeIndex {
		return index, fmt.Errorf("referrers tag %s points to media type %s, not an index", ReferrersTag(digest), d.mediaType)
	}
	return index, json.Unmarshal(d.data, &index)
}

// Referrers lists the attachments, such as SBOMs and provenance, of the manifest with the given digest.
func (c *Client) Referrers(ctx context.Context, repository, digest string) ([]Referrer, error) {
	if err := checkRepoAndDigest(repository, digest); err != nil {
		return nil, fmt.Errorf("list manifest attachments: %w", err)
	}
	index, err := c.readReferrers(ctx, repository, digest)
	if err != nil {
		return nil, fmt.Errorf("list attachments of manifest %s@%s: %w", repository, digest, err)
	}
	found := make([]Referrer, 0, len(index.Manifests))
	for _, d := range index.Manifests {
		found = append(found, Referrer{Digest: d.Digest, ArtifactType: d.ArtifactType, Annotations: d.Annotations})
	}
	return found, nil
}

// Attachment reads and verifies the attachment with the given digest. subject is the digest of the manifest
// that it is attached to.
func (c *Client) Attachment(ctx context.Context, repository, digest string) (a Attachment, subject string, err error) {
	a, subject, err = c.readAttachment(ctx, repository, digest)
	if err != nil {
		return Attachment{}, "", fmt.Errorf("read attachment %s@%s: %w", repository, digest, err)
	}
	return a, subject, nil
}

func (c *Client) readAttachment(ctx context.Context, repository, digest string) (Attachment, string, error) {
	if err := checkRepoAndDigest(repository, digest); err != nil {
		return Attachment{}, "", err
	}
	d, err := c.getRawManifest(ctx, repository, digest)
	if err != nil {
		return Attachment{}, "", err
	}
	var m ociManifest
	if err := json.Unmarshal(d.data, &m); err != nil {
		return Attachment{}, "", err
	}
	if m.Subject == nil {
		return Attachment{}, "", ErrNotAttached
	}
	a := Attachment{ArtifactType: m.ArtifactType, Annotations: m.Annotations}
	for _, layer := range m.Layers {
		data, err := c.Text(ctx, repository, layer.Digest)
		if err != nil {
			return Attachment{}, "", err
		}
		a.Files = append(a.Files, AttachedFile{Name: layer.Annotations[titleAnnotation], MediaType: layer.MediaType, Data: data})
	}
	return a, m.Subject.Digest, nil
}

// Text reads a whole blob into memory. It rejects a blob larger than [MaxAttachedFile].
func (c *Client) Text(ctx context.Context, repository, digest string) ([]byte, error) {
	body, size, err := c.Blob(ctx, repository, digest)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	if size > MaxAttachedFile {
		return nil, fmt.Errorf("blob %s is %d bytes; the limit is %d", digest, size, MaxAttachedFile)
	}
	return io.ReadAll(body)
}

// pushBytes pushes a blob from memory.
func (c *Client) pushBytes(ctx context.Context, repository string, text []byte) error {
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(text)), nil }
	return c.PushBlob(ctx, repository, schema.Digest(text), int64(len(text)), open)
}
