package composefile

import (
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestStoredRoutesFollowARenamedService(t *testing.T) {
	t.Parallel()
	const refused, routed = `names the service "web"`, "site shop.example.org:8000"
	for name, c := range map[string]struct {
		services string
		port     int
		want     string
	}{
		"renamed":              {"db: {image: a:1}, site: {image: a:1, ports: ['80:8000']}", 0, routed},
		"two candidates":       {"a: {image: a:1, ports: [8000]}, b: {image: a:1, ports: [8000]}", 0, refused},
		"private service":      {"admin: {image: a:1, expose: [8000]}", 0, refused},
		"loopback service":     {"admin: {image: a:1, ports: ['127.0.0.1:9000:8000']}", 0, refused},
		"admin page":           {"adminer: {image: adminer:5, ports: ['8080:8000']}", 0, refused},
		"repaired with a port": {"site: {image: a:1}", 8000, routed},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			module := &schema.Module{Name: "shop", Compose: &schema.Compose{
				Files: []string{"compose.yaml"}, Primary: "web", Routes: map[string][]schema.Route{"web": {{Host: "shop.example.org", Port: 8000}}},
			}}
			files := tree{"compose.yaml": "services: {" + c.services + "}"}
			if c.port != 0 {
				_, err := Propose(t.Context(), files, "", module, Hints{Port: c.port})
				must(t, err)
			}
			x, err := Expand(t.Context(), files, "", module)
			got := fmt.Sprint(err)
			if err == nil {
				first := x.Module.Resources[0]
				got = fmt.Sprintf("%s %s:%d", first.ID, first.Routes[0].Host, first.Routes[0].Port)
			}
			assertContains(t, got, c.want)
		})
	}
}
