// Package s3bucket connects to the S3 bucket of the registry or of backups, and tests a credential for it.
package s3bucket

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/schema"
)

// ErrKeyRefused means that the server does not know a key, or does not allow it a request.
var ErrKeyRefused = errors.New("S3 refused the access key")

// checkTimeout limits [Bucket.CheckAccess] and [Bucket.CheckReadable].
const checkTimeout = 20 * time.Second

// Bucket is a client for the objects below a prefix.
type Bucket struct {
	Client       *minio.Client
	Name, Prefix string
	accessKey    string
	transport    *http.Transport
}

// New validates a credential, without connecting. proxy is as in [http.Transport]. The caller must close the bucket.
func New(credential schema.Credential, proxy func(*http.Request) (*url.URL, error)) (*Bucket, error) {
	u, err := url.Parse(credential.URL)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") == "" {
		return nil, errors.New("S3 credential: url must have the form https://HOST/BUCKET[/PREFIX][?region=REGION]")
	}
	if credential.User == "" || credential.Password == "" {
		return nil, errors.New("S3 credential: user must hold the access key, and password the secret key")
	}
	secure := u.Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err == nil && secure && credential.CA != "" {
		transport.TLSClientConfig.RootCAs, err = pki.Roots(credential.CA)
	}
	if err != nil {
		return nil, fmt.Errorf("S3 credential: %w", err)
	}
	transport.DialContext, transport.Proxy = failover.Dial, proxy
	client, err := minio.New(u.Host, &minio.Options{
		Creds: credentials.NewStaticV4(credential.User, credential.Password, ""), Secure: secure, Region: u.Query().Get("region"), Transport: transport,
	})
	if err != nil {
		return nil, fmt.Errorf("S3 credential: %w", err)
	}
	name, prefix, _ := strings.Cut(strings.Trim(u.Path, "/"), "/")
	return &Bucket{Client: client, Name: name, Prefix: prefix, accessKey: credential.User, transport: transport}, nil
}

// DialWith replaces the function that opens connections. It must precede the first request.
func (b *Bucket) DialWith(dial func(ctx context.Context, network, address string) (net.Conn, error)) {
	b.transport.DialContext = dial
}

// Close closes idle connections.
func (b *Bucket) Close() { b.transport.CloseIdleConnections() }

// CheckAccess returns an error unless the key can write, list, read and delete an object.
func (b *Bucket) CheckAccess(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if err := b.probe(ctx); err != nil {
		return fmt.Errorf("write to S3 bucket %s at %s: %w; check that the bucket exists and that the access key may read, write, list and delete objects",
			b.Name, b.Client.EndpointURL().Host, err)
	}
	return nil
}

// CheckReadable returns an error unless the key can read an object below the prefix. The error matches [ErrKeyRefused], or
// [fs.ErrNotExist] if the server reports that the object or the bucket is missing.
func (b *Bucket) CheckReadable(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, checkTimeout, errors.New("no response within "+checkTimeout.String()))
	defer cancel()
	// The response to HEAD would not have the error's code.
	body, _, _, err := minio.Core{Client: b.Client}.GetObject(ctx, b.Name, path.Join(b.Prefix, name), minio.GetObjectOptions{})
	if err == nil {
		return body.Close()
	}
	refusal := minio.ToErrorResponse(err)
	switch denied := refusal.StatusCode == http.StatusForbidden || refusal.StatusCode == http.StatusUnauthorized; {
	case refusal.Code == minio.NoSuchKey || refusal.Code == minio.NoSuchBucket:
		err = fs.ErrNotExist
	case denied && refusal.Code != "RequestTimeTooSkewed":
		return fmt.Errorf("%w %s for bucket %s at %s: %s: %w", ErrKeyRefused, b.accessKey, b.Name, b.Client.EndpointURL().Host, refusal.Code, err)
	case refusal.Code != "":
		err = fmt.Errorf("%s: %w", refusal.Code, err)
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	}
	return fmt.Errorf("read from S3 bucket %s at %s: %w", b.Name, b.Client.EndpointURL().Host, err)
}

func (b *Bucket) probe(ctx context.Context) error {
	key := strings.TrimPrefix(b.Prefix+"/mesh/check-"+strings.ToLower(rand.Text()), "/")
	if _, err := b.Client.PutObject(ctx, b.Name, key, strings.NewReader(""), 0, PutOptions()); err != nil {
		return err
	}
	_, err := b.Client.StatObject(ctx, b.Name, key, minio.StatObjectOptions{})
	for object := range b.Client.ListObjectsIter(ctx, b.Name, minio.ListObjectsOptions{Prefix: key, Recursive: true}) {
		err = cmp.Or(err, object.Err)
	}
	return cmp.Or(err, b.Client.RemoveObject(ctx, b.Name, key, minio.RemoveObjectOptions{}))
}

// PutOptions returns the options for an upload. Content-MD5 is the integrity check that every server supports.
func PutOptions() minio.PutObjectOptions {
	return minio.PutObjectOptions{SendContentMd5: true, DisableContentSha256: true}
}
