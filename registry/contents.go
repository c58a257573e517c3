package registry

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

// Blob identifies a layer, config or manifest. It is stored once, however many manifests reference it.
type Blob struct {
	Digest string `json:"digest"`
	Size   int64  `json:"size"`
}

// Content describes an OCI manifest or index in a registry repository, and the content that it refers to.
type Content struct {
	Repository   string
	Digest       string
	Size         int64    // size of the manifest or index itself
	Tags         []string // sorted
	MediaType    string
	ArtifactType string
	Children     []string // for an index, the digests of its manifests in the same repository
	Subject      string   // for an attachment or referrers index, the digest of the manifest that it describes
	Blobs        []Blob   // config and layers
	// Earlier is set only for an OCI referrers index, which lists a manifest's attachments. It holds the
	// digests of older versions of that index. Those versions are untagged, so listing the registry does not
	// find them.
	Earlier []string
}

// ReferrersTag returns the tag of the OCI index that lists a manifest's attachments: "sha256:<hex>" becomes
// "sha256-<hex>". Mesh needs these tags because the Distribution registry lacks the referrers API. See
// "Referrers Tag Schema" in distribution-spec 1.1.
func ReferrersTag(digest string) string { return strings.Replace(digest, ":", "-", 1) }

// digestFromReferrersTag converts an OCI referrers tag, "sha256-<hex>", to the digest of the manifest whose
// attachments it lists. It returns "" for any other tag.
func digestFromReferrersTag(tag string) string {
	if digest := strings.Replace(tag, "-", ":", 1); IsDigest(digest) {
		return digest
	}
	return ""
}

// Tag is a tag of a repository.
type Tag struct {
	Repository string
	Name       string
}

// Contents lists every tagged manifest and index, sorted by repository and digest, and all dangling tags. If
// prefixes are given, it lists only repositories that start with one of them. The token needs [ActionList],
// and [ActionPull] on each listed repository.
func (c *Client) Contents(ctx context.Context, prefixes ...string) ([]Content, []Tag, error) {
	repositories, err := c.Repositories(ctx)
	if err != nil {
		return nil, nil, err
	}
	if len(prefixes) > 0 {
		repositories = slices.DeleteFunc(repositories, func(name string) bool {
			return !slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		})
	}
	type listing struct {
		contents []Content
		dangling []Tag
	}
	listings := make([]listing, len(repositories))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(contentsReaders)
	for i, repository := range repositories {
		group.Go(func() (err error) {
			listings[i].contents, listings[i].dangling, err = c.ContentsOf(ctx, repository)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, nil, err
	}
	var contents []Content
	var dangling []Tag
	for _, r := range listings {
		contents, dangling = append(contents, r.contents...), append(dangling, r.dangling...)
	}
	return contents, dangling, nil
}

// contentsReaders is how many repositories are read at once.
const contentsReaders = 4

// ContentsOf is like [Client.Contents] for a single repository.
func (c *Client) ContentsOf(ctx context.Context, repository string) ([]Content, []Tag, error) {
	tags, err := c.Tags(ctx, repository)
	if err != nil {
		return nil, nil, err
	}
	found := map[string]*Content{}
	var dangling []Tag
	for _, tag := range tags {
		if named := digestFromContentTag(tag); found[named] != nil {
			found[named].Tags = append(found[named].Tags, tag)
			continue
		}
		d, err := c.getRawManifest(ctx, repository, tag)
		if NotFound(err) {
			dangling = append(dangling, Tag{Repository: repository, Name: tag})
			continue
		}
		if err != nil {
			return nil, nil, fmt.Errorf("read OCI manifest %s:%s: %w", repository, tag, err)
		}
		if content := found[d.digest()]; content != nil {
			content.Tags = append(content.Tags, tag)
			continue
		}
		content, err := contentFromManifest(repository, d)
		if err != nil {
			return nil, nil, fmt.Errorf("parse manifest %s:%s: %w", repository, tag, err)
		}
		content.Tags = []string{tag}
		found[content.Digest] = &content
	}
	return c.addUntaggedChildren(ctx, repository, found, dangling)
}

// Content reads one manifest or index by digest. It leaves Tags empty.
func (c *Client) Content(ctx context.Context, repository, digest string) (Content, error) {
	if err := checkRepoAndDigest(repository, digest); err != nil {
		return Content{}, err
	}
	d, err := c.getRawManifest(ctx, repository, digest)
	var content Content
	if err == nil {
		content, err = contentFromManifest(repository, d)
	}
	if err != nil {
		return content, fmt.Errorf("read manifest %s@%s: %w", repository, digest, err)
	}
	return content, nil
}

// addUntaggedChildren adds untagged OCI manifests to found, by following the references in its image indexes.
// It returns all entries of found, sorted by digest.
func (c *Client) addUntaggedChildren(
	ctx context.Context, repository string, found map[string]*Content, dangling []Tag,
) ([]Content, []Tag, error) {
	var pending []string
	for _, content := range found {
		pending = append(pending, content.Children...)
	}
	for len(pending) > 0 {
		digest := pending[len(pending)-1]
		pending = pending[:len(pending)-1]
		if found[digest] != nil {
			continue
		}
		content, err := c.Content(ctx, repository, digest)
		if NotFound(err) {
			continue // an index may list platforms that were not mirrored
		}
		if err != nil {
			return nil, nil, err
		}
		found[digest] = &content
		pending = append(pending, content.Children...)
	}
	contents := make([]Content, 0, len(found))
	for _, content := range found {
		slices.Sort(content.Tags)
		for _, tag := range content.Tags {
			if subject := digestFromReferrersTag(tag); subject != "" {
				content.Subject = subject
			}
		}
		contents = append(contents, *content)
	}
	slices.SortFunc(contents, func(a, b Content) int { return strings.Compare(a.Digest, b.Digest) })
	return contents, dangling, nil
}

// digestFromContentTag converts the tag m-<hex> to the digest sha256:<hex>. It returns "" for any other tag.
// A tag can be moved to other content, so the caller must confirm the digest by reading the OCI manifest.
func digestFromContentTag(tag string) string {
	if digest := "sha256:" + strings.TrimPrefix(tag, "m-"); ContentTag(digest) == tag && IsDigest(digest) {
		return digest
	}
	return ""
}

// manifestReferences holds the descriptors in any kind of manifest or index.
type manifestReferences struct {
	MediaType    string          `json:"mediaType"`
	ArtifactType string          `json:"artifactType"`
	Config       *ociDescriptor  `json:"config"`
	Layers       []ociDescriptor `json:"layers"`
	Blobs        []ociDescriptor `json:"blobs"` // used by artifact manifests in drafts of OCI 1.1
	Manifests    []ociDescriptor `json:"manifests"`
	Subject      *ociDescriptor  `json:"subject"`
}

func parseManifestReferences(data []byte) (manifestReferences, error) {
	var r manifestReferences
	err := json.Unmarshal(data, &r)
	return r, err
}

// Named returns the digests that a manifest or index references, or nil if it cannot be parsed.
func Named(manifest []byte) []string {
	r, err := parseManifestReferences(manifest)
	if err != nil {
		return nil
	}
	return r.allDigests()
}

// blobDescriptors returns the referenced layers, blobs and config.
func (r manifestReferences) blobDescriptors() []ociDescriptor {
	all := slices.Concat(r.Layers, r.Blobs)
	if r.Config != nil {
		all = append(all, *r.Config)
	}
	return all
}

// allDigests returns the digests of all referenced blobs and manifests, including the subject.
func (r manifestReferences) allDigests() []string {
	descriptors := append(r.blobDescriptors(), r.Manifests...)
	if r.Subject != nil {
		descriptors = append(descriptors, *r.Subject)
	}
	digests := make([]string, 0, len(descriptors))
	for _, d := range descriptors {
		digests = append(digests, d.Digest)
	}
	return digests
}

func contentFromManifest(repository string, d rawManifest) (Content, error) {
	r, err := parseManifestReferences(d.data)
	if err != nil {
		return Content{}, err
	}
	content := Content{
		Repository: repository, Digest: d.digest(), Size: int64(len(d.data)), MediaType: d.mediaType, ArtifactType: r.ArtifactType,
	}
	for _, blob := range r.blobDescriptors() {
		content.Blobs = append(content.Blobs, Blob{Digest: blob.Digest, Size: blob.Size})
	}
	for _, child := range r.Manifests {
		content.Children = append(content.Children, child.Digest)
	}
	if r.Subject != nil {
		content.Subject = r.Subject.Digest
	}
	content.Earlier, err = supersededIndexDigests(d)
	return content, err
}

// Repositories returns the sorted names of all repositories, including empty ones. The token needs
// [ActionList].
func (c *Client) Repositories(ctx context.Context) ([]string, error) {
	var names []string
	err := c.forEachPage(ctx, "/v2/_catalog?n=500", func(text []byte) error {
		var page struct {
			Repositories []string `json:"repositories"`
		}
		if err := json.Unmarshal(text, &page); err != nil {
			return err
		}
		for _, name := range page.Repositories {
			if !IsRepository(name) {
				return fmt.Errorf("the registry listed an invalid repository name %q", name)
			}
		}
		names = append(names, page.Repositories...)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list repositories: %w", err)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// Tags returns the sorted tags of a repository, or none if the repository does not exist.
func (c *Client) Tags(ctx context.Context, repository string) ([]string, error) {
	if !IsRepository(repository) {
		return nil, fmt.Errorf("list tags: invalid repository name %q", repository)
	}
	var tags []string
	err := c.forEachPage(ctx, "/v2/"+repository+"/tags/list", func(text []byte) error {
		var page struct {
			Tags []string `json:"tags"`
		}
		err := json.Unmarshal(text, &page)
		tags = append(tags, page.Tags...)
		return err
	})
	if err != nil && !NotFound(err) {
		return nil, fmt.Errorf("list tags in repository %s: %w", repository, err)
	}
	slices.Sort(tags)
	return slices.Compact(tags), nil
}

// maxPageBytes limits the size of one page of a listing.
const maxPageBytes = 64 << 20

// forEachPage calls the callback with every page of a paginated listing, following Link headers (RFC 5988).
func (c *Client) forEachPage(ctx context.Context, path string, each func(text []byte) error) error {
	for path != "" {
		response, err := c.sendWithRetry(ctx, request{method: http.MethodGet, path: path, want: []int{http.StatusOK}})
		if err != nil {
			return err
		}
		text, err := io.ReadAll(io.LimitReader(response.Body, maxPageBytes))
		_ = response.Body.Close()
		if err != nil {
			return err
		}
		if err := each(text); err != nil {
			return err
		}
		next, err := c.nextPagePath(response.Header.Get("Link"), path)
		if err != nil {
			return err
		}
		path = next
	}
	return nil
}

// nextPagePath returns the path of the next page, or "" after the last. It rejects a link to another host or
// to the current page.
func (c *Client) nextPagePath(link, path string) (string, error) {
	target, relation, ok := strings.Cut(link, ">")
	if !ok || !strings.Contains(relation, `rel="next"`) {
		return "", nil
	}
	base := c.conn.Load().base
	next, err := base.Parse(strings.TrimPrefix(strings.TrimSpace(target), "<"))
	if err != nil || next.Host != base.Host || next.RequestURI() == path {
		return "", fmt.Errorf("registry returned an invalid pagination link %q", link)
	}
	return (&url.URL{Path: next.Path, RawQuery: next.RawQuery}).String(), nil
}

// DeleteManifest deletes a manifest or index and its tags. It succeeds if the manifest does not exist. Its
// blobs stay on disk until they are garbage collected.
func (c *Client) DeleteManifest(ctx context.Context, repository, digest string) error {
	if err := checkRepoAndDigest(repository, digest); err != nil {
		return fmt.Errorf("delete manifest: %w", err)
	}
	existed, err := c.deleteReference(ctx, repository, digest)
	if err == nil && !existed {
		// The manifest is already gone. Delete its tag too, which remains if the registry crashed during an
		// earlier deletion.
		if _, err = c.deleteReference(ctx, repository, ContentTag(digest)); errors.Is(err, ErrUnsupported) {
			err = nil
		}
	}
	if err != nil {
		return fmt.Errorf("delete manifest %s@%s: %w", repository, digest, err)
	}
	return nil
}

// DeleteTag deletes a tag. With Distribution 2.8 it returns [ErrUnsupported].
func (c *Client) DeleteTag(ctx context.Context, tag Tag) error {
	if _, err := c.deleteReference(ctx, tag.Repository, tag.Name); err != nil {
		return fmt.Errorf("delete tag %s:%s: %w", tag.Repository, tag.Name, err)
	}
	return nil
}

// ErrUnsupported is wrapped by errors about operations that the registry does not support.
var ErrUnsupported = errors.New("operation not supported by this registry")

// deleteReference deletes a tag or digest and reports whether it existed.
func (c *Client) deleteReference(ctx context.Context, repository, reference string) (bool, error) {
	response, err := c.sendWithRetry(ctx, request{
		method: http.MethodDelete, path: "/v2/" + repository + "/manifests/" + reference, want: []int{http.StatusAccepted},
	})
	var status *StatusError
	switch {
	case NotFound(err):
		return false, nil
	case errors.As(err, &status) && (status.Status == http.StatusMethodNotAllowed || status.Status == http.StatusBadRequest):
		return false, fmt.Errorf("%w: %w", ErrUnsupported, err)
	case err != nil:
		return false, err
	}
	return true, response.Body.Close()
}

// Collect runs garbage collection in Mesh's embedded registry. Other registries return [ErrUnsupported] and
// need their own tools. The token needs [ActionCollect].
//
// Collect removes unreferenced blobs, or only counts them if dryRun is set. It keeps any blob that a client
// with push permission used within the grace period. grace must be at least [MinGrace].
//
// Pass a runID of 0 to start a collection. While the result is Running, call Collect again with the result's
// ID.
func (c *Client) Collect(ctx context.Context, grace time.Duration, dryRun bool, runID int64) (Collection, error) {
	return c.CollectOrphans(ctx, grace, grace, dryRun, runID)
}

// CollectOrphans is like [Client.Collect], but the blobs of deleted manifests need to have been unused only for orphanGrace, which
// has no minimum. The registry applies grace instead if it is of an older version, uses a bucket, or has restarted since the deletion.
func (c *Client) CollectOrphans(ctx context.Context, grace, orphanGrace time.Duration, dryRun bool, runID int64) (Collection, error) {
	query := url.Values{"grace": {grace.String()}, "orphans": {orphanGrace.String()}, "run": {strconv.FormatInt(runID, 10)}}
	if dryRun {
		query.Set("dry", "1")
	}
	result, err := c.requestGarbageCollection(ctx, query)
	switch {
	case NotFound(err):
		err = ErrUnsupported
	case err == nil && result.Error != "":
		err = errors.New("registry error: " + result.Error)
	}
	if err != nil {
		return result, fmt.Errorf("run registry garbage collection: %w", err)
	}
	return result, nil
}

func (c *Client) requestGarbageCollection(ctx context.Context, query url.Values) (result Collection, err error) {
	response, err := c.sendWithRetry(ctx, request{method: http.MethodPost, path: CollectPath + "?" + query.Encode(), want: []int{http.StatusOK}})
	if err != nil {
		return result, err
	}
	defer response.Body.Close()
	err = json.NewDecoder(io.LimitReader(response.Body, maxPageBytes)).Decode(&result)
	return result, err
}
