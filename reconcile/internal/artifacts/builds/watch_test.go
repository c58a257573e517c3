package builds

import (
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestProgressWakesOnlyWatchersOfItsBuild(t *testing.T) {
	t.Parallel()
	feed := newProgressFeed()
	web, stopWeb := feed.subscribe([]string{"web"})
	defer stopWeb()
	shop, stopShop := feed.subscribe([]string{"shop"})
	defer stopShop()
	feed.addProgress(schema.Progress{ID: "web"})
	if len(web) != 1 || len(shop) != 0 {
		t.Errorf("wake-ups after progress of web: web %d, shop %d; want 1, 0", len(web), len(shop))
	}
	feed.notifyBuildEnded()
	if len(shop) != 1 {
		t.Error("the end of a build did not wake the watcher of another")
	}
}
