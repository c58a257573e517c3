package server_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/registry/server"
	"github.com/mesh-control/mesh/schema"
)

const repository = "modules/web/server"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fakeBucket is an in-process S3 server, and the registries that share it.
type fakeBucket struct {
	credential schema.Credential
	backend    *s3mem.Backend
	behind     atomic.Int64                        // how far the server's clock is in the past
	observe    atomic.Pointer[func(*http.Request)] // runs before each request
	key        ed25519.PrivateKey
}

func (b *fakeBucket) Now() time.Time                  { return time.Now().UTC().Add(-time.Duration(b.behind.Load())) }
func (b *fakeBucket) Since(t time.Time) time.Duration { return b.Now().Sub(t) }

func newBucket(t *testing.T) *fakeBucket {
	t.Helper()
	b := &fakeBucket{}
	_, b.key, _ = ed25519.GenerateKey(nil)
	b.backend = s3mem.New(s3mem.WithTimeSource(b))
	must(t, b.backend.CreateBucket("bucket"))
	fake := gofakes3.New(b.backend, gofakes3.WithTimeSource(b), gofakes3.WithTimeSkewLimit(0)).Server()
	s3 := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if observe := b.observe.Load(); observe != nil {
			(*observe)(r)
		}
		fake.ServeHTTP(w, r)
	}))
	t.Cleanup(s3.Close)
	b.credential = schema.Credential{URL: s3.URL + "/bucket/some/prefix?region=us-east-1", User: "access", Password: "secret"}
	return b
}

// yesterday calls f while the server's clock is a day behind, so that what f stores is past the grace period.
func (b *fakeBucket) yesterday(f func()) {
	b.behind.Store(int64(24 * time.Hour))
	defer b.behind.Store(0)
	f()
}

// objects returns the keys that contain text.
func (b *fakeBucket) objects(t *testing.T, text string) (keys []string) {
	t.Helper()
	list, err := b.backend.ListBucket("bucket", nil, gofakes3.ListBucketPage{})
	must(t, err)
	for _, object := range list.Contents {
		if strings.Contains(object.Key, text) {
			keys = append(keys, object.Key)
		}
	}
	return keys
}

// startRegistry starts a registry with its own CA, and returns the configuration of a client with full permissions.
func (b *fakeBucket) startRegistry(t *testing.T) (config registry.Config, stop func()) {
	t.Helper()
	ca, err := pki.NewCA("registry")
	must(t, err)
	certificate, key, err := ca.Issue("registry", []string{"127.0.0.1"})
	must(t, err)
	s, err := server.New(server.Config{
		S3: &b.credential, Certificate: certificate, Key: key, Public: b.key.Public().(ed25519.PublicKey), Listen: []string{"127.0.0.1:0"},
	})
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.Serve(ctx) })
	stop = func() { cancel(); serving.Wait() }
	t.Cleanup(stop)
	actions := []string{registry.ActionPull, registry.ActionPush, registry.ActionDelete, registry.ActionList, registry.ActionCollect}
	token := registry.SignToken(b.key, registry.Claims{Subject: "test", Access: []registry.Access{{Repository: "*", Actions: actions}}})
	return registry.Config{URL: "https://" + s.Addresses()[0], Fingerprint: pki.Fingerprint(ca.Cert), Token: token}, stop
}

func (b *fakeBucket) startClient(t *testing.T) *registry.Client {
	t.Helper()
	config, _ := b.startRegistry(t)
	return registrytest.Client(t, config)
}

func pushBlob(t *testing.T, client *registry.Client, content []byte) string {
	t.Helper()
	digest := schema.Digest(content)
	must(t, client.PushBlob(t.Context(), repository, digest, int64(len(content)), func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(content)), nil
	}))
	return digest
}

func wantBlob(t *testing.T, client *registry.Client, digest string) {
	t.Helper()
	body, _, err := client.Blob(t.Context(), repository, digest)
	must(t, err)
	defer body.Close()
	_, err = io.Copy(io.Discard, body) // verifies the digest
	must(t, err)
}

func collect(ctx context.Context, client *registry.Client) (result registry.Collection, err error) {
	for result.Running = true; result.Running && err == nil; {
		result, err = client.Collect(ctx, registry.MinGrace, false, result.ID)
	}
	return result, err
}

func TestS3ClientFailsOverInTheMiddleOfAnUpload(t *testing.T) {
	t.Parallel()
	bucket := newBucket(t)
	first, stopFirst := bucket.startRegistry(t)
	second, _ := bucket.startRegistry(t)
	first.Addresses, first.Fingerprint = strings.TrimPrefix(second.URL, "https://"), first.Fingerprint+" "+second.Fingerprint
	client := registrytest.Client(t, first)
	image, err := registrytest.PushImage(t.Context(), client, repository, "before")
	must(t, err)

	content := make([]byte, 18<<20) // several parts, and a multipart upload at the end
	rand.Read(content)
	digest := schema.Digest(content)
	session, err := client.PushChunk(t.Context(), repository, digest, "", content[:1000], false)
	must(t, err)
	stopFirst()
	client = registrytest.Client(t, first) // the controller creates a client for each chunk
	_, err = client.PushChunk(t.Context(), repository, digest, session, content[1000:], true)
	must(t, err)

	wantBlob(t, client, digest)
	must(t, registrytest.Pull(t.Context(), client, repository, image.Digest))
	if left := bucket.objects(t, "_uploads"); len(left) > 0 {
		t.Errorf("objects of finished uploads = %q, want none", left)
	}
}

func TestS3DownloadResumesOnAnotherRegistry(t *testing.T) {
	t.Parallel()
	bucket := newBucket(t)
	config, _ := bucket.startRegistry(t)
	content := make([]byte, 16<<20) // more than the sockets buffer
	rand.Read(content)
	digest := pushBlob(t, registrytest.Client(t, config), content)
	config.Addresses = strings.TrimPrefix(config.URL, "https://")
	first := testenv.StartRelay(t, "127.0.0.1:0", config.Addresses)
	config.URL = "https://" + first.Address

	body, _, err := registrytest.Client(t, config).Blob(t.Context(), repository, digest)
	must(t, err)
	defer body.Close()
	_, err = io.CopyN(io.Discard, body, 1000)
	must(t, err)
	first.Cut()
	_, err = io.Copy(io.Discard, body) // verifies the digest
	must(t, err)
}

func TestS3RefusesContentThatDoesNotMatchItsDigest(t *testing.T) {
	t.Parallel()
	bucket := newBucket(t)
	if _, err := bucket.startClient(t).PushChunk(t.Context(), repository, schema.Digest([]byte("right")), "", []byte("wrong"), true); err == nil {
		t.Error("the upload succeeded")
	}
	if stored := bucket.objects(t, "/blobs/"); len(stored) > 0 {
		t.Errorf("blobs = %q, want none", stored)
	}
}

func TestS3CollectsOnlyUnusedGarbage(t *testing.T) {
	t.Parallel()
	bucket := newBucket(t)
	pusher, collector := bucket.startClient(t), bucket.startClient(t)
	var kept, deleted registry.Image
	var reused string
	bucket.yesterday(func() {
		var err error
		kept, err = registrytest.PushImage(t.Context(), pusher, repository, "kept")
		must(t, err)
		deleted, err = registrytest.PushImage(t.Context(), pusher, "modules/web-old", "deleted")
		must(t, err)
		reused = pushBlob(t, pusher, []byte("reused"))
		must(t, collector.DeleteManifest(t.Context(), "modules/web-old", deleted.Digest))
	})
	pushBlob(t, pusher, []byte("reused")) // finds the blob, and uploads nothing

	result, err := collect(t.Context(), collector)
	must(t, err)
	if result.Blobs != 3 || result.Young != 1 {
		t.Errorf("collected = %+v, want the deleted image's 3 blobs, and 1 young blob", result.Collected)
	}
	if left := bucket.objects(t, strings.TrimPrefix(deleted.Digest, "sha256:")); len(left) > 0 {
		t.Errorf("objects of the deleted manifest = %q, want none", left)
	}
	wantBlob(t, pusher, reused)
	must(t, registrytest.Pull(t.Context(), pusher, repository, kept.Digest))
	contents, _, err := collector.Contents(t.Context(), "modules/")
	must(t, err)
	if len(contents) != 1 || contents[0].Digest != kept.Digest {
		t.Errorf("contents = %+v, want only %s", contents, kept.Digest)
	}
}

// A push that finds a blob does not upload it, so it must not find one that another registry is about to delete.
func TestS3PushWaitsForADeletionInProgress(t *testing.T) {
	t.Parallel()
	bucket := newBucket(t)
	pusher, collector := bucket.startClient(t), bucket.startClient(t)
	var digest string
	bucket.yesterday(func() { digest = pushBlob(t, pusher, []byte("garbage")) })

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	deleting, pushIsWaiting := make(chan struct{}), make(chan struct{})
	var claimChecks atomic.Int32
	pause := sync.OnceFunc(func() {
		close(deleting)
		select {
		case <-pushIsWaiting:
		case <-ctx.Done():
		}
	})
	observe := func(r *http.Request) {
		if r.Method == http.MethodDelete && strings.Contains(r.URL.Path, "/blobs/") {
			pause()
		} else if strings.HasSuffix(r.URL.Query().Get("prefix"), "/deleting/") && claimChecks.Add(1) == 2 {
			close(pushIsWaiting)
		}
	}
	bucket.observe.Store(&observe)
	collected := make(chan error, 1)
	go func() {
		_, err := collect(ctx, collector)
		collected <- err
	}()
	select {
	case <-deleting:
	case err := <-collected:
		t.Fatalf("the collection ended without deleting the blob: %v", err)
	}
	pushBlob(t, pusher, []byte("garbage"))
	must(t, <-collected)
	wantBlob(t, pusher, digest)
}

func TestCopyToS3(t *testing.T) {
	t.Parallel()
	old, bucket := registrytest.Start(t), newBucket(t)
	var copied []int
	copyAfterPush := func(text string) {
		image, err := registrytest.PushImage(t.Context(), old.Client(t), repository, text)
		must(t, err)
		old.Age(t, time.Hour)
		var files int
		must(t, server.CopyToS3(t.Context(), old.Dir, bucket.credential, func(n int, _ int64) { files = n }))
		must(t, registrytest.Pull(t.Context(), bucket.startClient(t), repository, image.Digest))
		copied = append(copied, files)
	}
	copyAfterPush("one")
	copyAfterPush("two")
	copyAfterPush("two")
	if copied[0] == 0 || !slices.Equal(copied[1:], []int{copied[0], 0}) {
		t.Errorf("files copied by each run = %v, want only the new image's, and then none", copied)
	}
	if err := server.CopyToS3(t.Context(), t.TempDir(), bucket.credential, nil); err == nil {
		t.Error("copying a directory that no registry has used succeeded")
	}
}

func TestCheckS3ExplainsBadCredentials(t *testing.T) {
	t.Parallel()
	good := newBucket(t).credential
	must(t, server.CheckS3(t.Context(), good))
	for want, change := range map[string]func(*schema.Credential){
		"bucket exists":     func(c *schema.Credential) { c.URL = strings.Replace(c.URL, "/bucket", "/missing", 1) },
		"https://HOST/":     func(c *schema.Credential) { c.URL = strings.Replace(c.URL, "//", "//access:hunter2@", 1) },
		"the secret key":    func(c *schema.Credential) { c.Password = "" },
		"must contain PEM ": func(c *schema.Credential) { c.URL, c.CA = strings.Replace(c.URL, "http", "https", 1), "text" },
	} {
		bad := good
		change(&bad)
		if err := server.CheckS3(t.Context(), bad); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("error = %v, want it to contain %q and no secret", err, want)
		}
	}
}
