package servers

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/registry/server"
	"github.com/mesh-control/mesh/schema"
)

// GiveRegistryBucket stores the S3 credential of this node's registry module. The API does not accept a value for
// that secret: if the module required one, every mesh without S3 would have to supply it.
func (f *Foundation) GiveRegistryBucket(ctx context.Context, bucket schema.Credential) error {
	value, err := json.Marshal(bucket)
	if err != nil {
		return err
	}
	databases, err := f.Databases()
	if err != nil {
		return err
	}
	pool, err := store.Open(ctx, databases.Controller)
	if err != nil {
		return err
	}
	defer pool.Close()
	return pool.Tx(ctx, func(tx pgx.Tx) error {
		return reconcile.GiveRegistrySecret(ctx, tx, f.Mesh, f.Node, external.RegistrySecret, value)
	})
}

// CopyRegistryToS3 copies the registry module's directory to the bucket, and skips content that is already there.
func (f *Foundation) CopyRegistryToS3(ctx context.Context) error {
	reported := time.Now()
	return server.CopyToS3(ctx, f.RegistryDirectory(), f.External.S3, func(files int, bytes int64) {
		if time.Since(reported) > 10*time.Second {
			fmt.Fprintf(f.Out, "        copied %d files, %d MB\n", files, bytes/1e6)
			reported = time.Now()
		}
	})
}
