package composefile

import (
	"strings"
	"testing"
)

func TestExpandSharesNestedDirectories(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ app, web, want string }{
		"read-only inside writable": {
			"./storage:/storage", "./storage/public:/www:ro",
			"app: project/storage:/storage project/storage%2Fpublic:/storage/public; web: project/storage%2Fpublic:/www:ro",
		},
		"committed inside writable": {".:/app", "./site:/www:ro", "app: project/%2E:/app project/site:/app/site; web: project/site:/www:ro"},
		"writable inside read-only": {
			"./site:/www:ro", "./site/uploads:/up", "app: project/site:/www:ro project/site%2Fuploads:/www/uploads:ro; web: project/site%2Fuploads:/up",
		},
		"mounted in its place": {"./a:/a, ./a/b:/a/b", "./a/b:/b", "app: project/a:/a project/a%2Fb:/a/b; web: project/a%2Fb:/b"},
		"hidden by a volume":   {"./a:/a, cache:/a/b", "./a/b/c:/c", "app: project/a:/a cache:/a/b; web: project/a%2Fb%2Fc:/c"},
		"nothing is written":   {"./site:/a:ro", "./site/css:/b:ro", "app: files-site:/a:ro; web: files-site-css:/b:ro"},
		"missing mount point":  {"./site:/a:ro, cache:/a/cache", "cache:/b", "app: project/site:/a:ro cache:/a/cache; web: cache:/b"},
	} {
		t.Run(name, func(t *testing.T) {
			x, err := expandShop(t, tree{"site/css/a.css": "a", "compose.yaml": "services: {app: {image: 'a:1', volumes: [" + tt.app +
				"]}, web: {image: 'a:1', volumes: [" + tt.web + "]}}\nvolumes: {cache: {}}"}, "", "")
			must(t, err)
			var containers []string
			for _, r := range x.Module.Resources {
				text := r.ID + ":"
				for _, m := range r.Mounts {
					text += " " + m.Volume + strings.TrimPrefix(m.Source, "/var/lib/mesh/shop/") + ":" + m.Target
					if m.ReadOnly {
						text += ":ro"
					}
				}
				if len(r.Mounts) > 0 {
					containers = append(containers, text)
				}
			}
			if got := strings.Join(containers, "; "); got != tt.want {
				t.Errorf("mounts = %s, want %s", got, tt.want)
			}
		})
	}
}

func TestExpandRefusesDataFileInsideAnotherMount(t *testing.T) {
	t.Parallel()
	_, err := expandShop(t, tree{"data/app.db": "\x00", "compose.yaml": `
services:
  app: {image: 'a:1', volumes: ['./data:/data']}
  web: {image: 'a:1', volumes: ['./data/app.db:/app.db']}`}, "", "")
	if want := "data/app.db would not be the file that app has"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want %q", err, want)
	}
}
