package backupstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"

	"github.com/mesh-control/mesh/internal/data/restic"
	"github.com/mesh-control/mesh/internal/data/s3bucket"
	"github.com/mesh-control/mesh/internal/network/egress"
	"github.com/mesh-control/mesh/schema"
)

// probeRepository implements [restic.Repository.Probe]. location is a repository's directory or URL.
func probeRepository(ctx context.Context, target Target, location string) (err error) {
	if IsDirectory(location) {
		_, err = os.Stat(location + "/config")
	} else {
		err = probeBucket(ctx, target, location)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w at %s", restic.ErrNoRepository, location)
	case errors.Is(err, s3bucket.ErrKeyRefused):
		return fmt.Errorf("%w: %w", restic.ErrNoAccess, err)
	case err != nil:
		return fmt.Errorf("open the backup target: %w", err)
	}
	return nil
}

// openBucket returns a client for a URL within an S3 target. The caller closes it.
func openBucket(target Target, location string) (*s3bucket.Bucket, error) {
	bucket, err := s3bucket.New(schema.Credential{
		URL: location + "?" + url.Values{"region": {target.Region}}.Encode(), User: target.AccessKey, Password: target.SecretKey, CA: target.CA,
	}, http.ProxyFromEnvironment)
	if err != nil {
		return nil, err
	}
	if egress.IsBlocked() {
		bucket.DialWith(egress.Dial)
	}
	return bucket, nil
}

func probeBucket(ctx context.Context, target Target, location string) error {
	bucket, err := openBucket(target, location)
	if err != nil {
		return err
	}
	defer bucket.Close()
	return bucket.CheckReadable(ctx, "config")
}
