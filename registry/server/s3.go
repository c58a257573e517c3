package server

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/distribution/distribution/v3/registry/storage/driver"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/mesh-control/mesh/internal/failover"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/schema"
)

// s3CheckTimeout limits the first request to a bucket.
const s3CheckTimeout = 20 * time.Second

// CheckS3 returns an error unless the registry can write, list and delete objects with the credential. See [Config.S3].
func CheckS3(ctx context.Context, credential schema.Credential) error {
	bucket, err := openS3(ctx, credential)
	if err == nil {
		bucket.close()
	}
	return err
}

// S3HasRepositories reports whether a registry has stored a repository under the credential's bucket and prefix.
func S3HasRepositories(ctx context.Context, credential schema.Credential) (bool, error) {
	bucket, err := newS3Driver(credential)
	if err != nil {
		return false, err
	}
	defer bucket.close()
	names, err := bucket.List(ctx, repositoriesRoot)
	if errors.As(err, &driver.PathNotFoundError{}) {
		return false, nil
	}
	return len(names) > 0, err
}

// openS3 connects to a bucket and checks its permissions.
func openS3(ctx context.Context, credential schema.Credential) (*s3Driver, error) {
	bucket, err := newS3Driver(credential)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, s3CheckTimeout)
	defer cancel()
	probe := "/mesh/check-" + uniqueName()
	if err = bucket.PutContent(ctx, probe, nil); err == nil {
		err = bucket.Delete(ctx, probe)
	}
	if err != nil {
		bucket.close()
		return nil, fmt.Errorf("write to S3 bucket %s at %s: %w; check that the bucket exists and that the access key may read, write, list and delete objects",
			bucket.bucket, bucket.client.EndpointURL().Host, err)
	}
	return bucket, nil
}

func newS3Driver(credential schema.Credential) (*s3Driver, error) {
	u, err := url.Parse(credential.URL)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") == "" {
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
	transport.DialContext = failover.Dial
	client, err := minio.New(u.Host, &minio.Options{
		Creds: credentials.NewStaticV4(credential.User, credential.Password, ""), Secure: secure, Region: u.Query().Get("region"), Transport: transport,
	})
	if err != nil {
		return nil, fmt.Errorf("S3 credential: %w", err)
	}
	bucket, prefix, _ := strings.Cut(strings.Trim(u.Path, "/"), "/")
	return &s3Driver{client: client, bucket: bucket, prefix: prefix, close: transport.CloseIdleConnections}, nil
}
