package composefile

import "testing"

func TestOnlyPortsWithModeHostArePublic(t *testing.T) {
	x, err := expandShop(t, tree{"compose.yaml": `services:
  web: { image: "nginx:1.27", ports: ["80:80"] }
  db: { image: "postgres:17", ports: ["5432:5432"] }
  adminer: { image: "adminer:5", ports: ["8080:8080"] }
  mail: { image: "axllent/mailpit:v1", ports: ["8025:8025", "1025:1025"] }
  search: { image: "getmeili/meilisearch:v1", ports: ["7700:7700"] }
  files: { image: "minio/minio:latest", ports: ["9000:9000", "9001:9001"] }
  llm: { image: "ollama/ollama:latest", ports: ["[::]:11434:11434"] }
  admin: { image: "busybox:1", ports: ["127.0.0.1:8082:8082"] }
  game: { image: "busybox:1", ports: ["27015:27015/udp", { target: 25565, published: 25565, mode: host }] }
`}, ".", `, "routes": {"web": [{"host": "shop.test", "port": 80}]}`)
	must(t, err)
	resources, blocked := release(t, x, nil)
	if len(blocked) > 0 {
		t.Fatalf("blocked = %+v, want nothing", blocked)
	}
	for service, want := range map[string]struct {
		published        int
		internal, public string
	}{
		"web": {}, "db": {}, "adminer": {}, "admin": {published: 1},
		"mail":   {published: 1, internal: "1025/tcp"},
		"search": {published: 1, internal: "7700/tcp"},
		"files":  {published: 1, internal: "9001/tcp"},
		"llm":    {published: 1, internal: "11434/tcp"},
		"game":   {published: 2, internal: "27015/udp", public: "25565/tcp"},
	} {
		r, found := resources[service]
		internal, public := r.Labels["mesh.internal-ports"], r.Labels["mesh.public-ports"]
		if !found || len(r.Ports) != want.published || internal != want.internal || public != want.public {
			t.Errorf("%s (found: %t) has the ports %+v, internal %q and public %q; want %+v", service, found, r.Ports, internal, public, want)
		}
	}
}
