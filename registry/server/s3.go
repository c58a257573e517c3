package server

import (
	"context"
	"errors"
	"net/http"

	"github.com/distribution/distribution/v3/registry/storage/driver"

	"github.com/mesh-control/mesh/internal/data/s3bucket"
	"github.com/mesh-control/mesh/schema"
)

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
	bucket, err := s3bucket.New(credential, http.ProxyFromEnvironment)
	if err != nil {
		return false, err
	}
	defer bucket.Close()
	names, err := newS3Driver(bucket).List(ctx, repositoriesRoot)
	if errors.As(err, &driver.PathNotFoundError{}) {
		return false, nil
	}
	return len(names) > 0, err
}

// openS3 connects to a bucket and checks its permissions.
func openS3(ctx context.Context, credential schema.Credential) (*s3Driver, error) {
	bucket, err := s3bucket.New(credential, http.ProxyFromEnvironment)
	if err != nil {
		return nil, err
	}
	if err := bucket.CheckAccess(ctx); err != nil {
		bucket.Close()
		return nil, err
	}
	return newS3Driver(bucket), nil
}

func newS3Driver(bucket *s3bucket.Bucket) *s3Driver {
	return &s3Driver{client: bucket.Client, bucket: bucket.Name, prefix: bucket.Prefix, close: bucket.Close}
}
