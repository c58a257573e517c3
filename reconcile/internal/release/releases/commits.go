package releases

import (
	"context"
	"maps"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/builds"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// commitCache holds the commit of each manifest, by digest. A push reads those of all its releases at once.
type commitCache map[string]api.Commit

func (c commitCache) load(ctx context.Context, q extension.Queryer, digests ...string) error {
	var unread []string
	for _, digest := range digests {
		if _, read := c[digest]; !read && digest != "" {
			c[digest] = api.Commit{}
			unread = append(unread, digest)
		}
	}
	if len(unread) == 0 {
		return nil
	}
	commits, err := builds.CommitsOfManifests(ctx, q, unread)
	if err != nil {
		return err
	}
	maps.Copy(c, commits)
	return nil
}
