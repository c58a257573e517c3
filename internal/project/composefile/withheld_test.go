package composefile

import (
	"strings"
	"testing"
)

func TestStoredRouteOfGuardedPagesHoldsTheModuleBack(t *testing.T) {
	t.Parallel()
	project := strings.ReplaceAll(`services:
  web:
    image: a:1
    labels:
      - traefik.http.middlewares.office.ipallowlist.sourcerange=192.0.2.0/24
      - traefik.http.routers.site.rule=Host('shop.test')
      - traefik.http.routers.admin.rule=Host('staff.test') && PathPrefix('/admin')
      - traefik.http.routers.admin.middlewares=office
  other: {image: a:1}
`, "'", "`")
	const anyHost = "mesh route protect shop --path /admin --from 192.0.2.0/24"
	const oneHost = "mesh route protect shop --host staff.test --path /admin --from 192.0.2.0/24"
	for name, c := range map[string]struct{ routes, want string }{
		"guessed route":      {`"web": [{"port": 80}]`, anyHost},
		"guarded host":       {`"web": [{"host": "shop.test", "port": 80}, {"host": "staff.test", "port": 80}]`, oneHost},
		"below the path":     {`"web": [{"host": "staff.test", "path": "/admin/users", "port": 80}]`, oneHost},
		"open host":          {`"web": [{"host": "shop.test", "port": 80}]`, ""},
		"another path":       {`"web": [{"host": "staff.test", "path": "/administrivia", "port": 80}]`, ""},
		"another service":    {`"other": [{"port": 80}]`, ""},
		"path leads outside": {`"web": [{"host": "staff.test", "port": 80}], "other": [{"host": "staff.test", "path": "/admin", "port": 80}]`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			x, err := expandShop(t, tree{"compose.yaml": project}, "", `, "routes": {`+c.routes+`}`)
			must(t, err)
			_, blocked := release(t, x, nil)
			var got string
			for _, b := range blocked {
				got, _, _ = strings.Cut(b.Remedy, ";")
			}
			if got != c.want {
				t.Errorf("remedy = %q, want %q; blocked = %+v", got, c.want, blocked)
			}
		})
	}
}
