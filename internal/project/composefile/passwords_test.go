package composefile

import (
	"fmt"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/compose"
)

func TestPasswordWithoutValueHoldsTheModuleBack(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		service, committed string
		isRequired         bool
	}{
		"database":                {`image: postgres:17, environment: ["POSTGRES_PASSWORD=${A_PASS}"]`, "", true},
		"committed as empty":      {`image: postgres:17, environment: {POSTGRES_PASSWORD: $A_PASS}`, "A_PASS=", true},
		"database's command":      {`image: redis:8, command: redis-server --requirepass $A_PASS`, "", true},
		"database's arguments":    {`image: redis:8, environment: {REDIS_ARGS: "--requirepass $A_PASS"}`, "", true},
		"passed on to a database": {`image: mongo:8, environment: [A_PASS]`, "", true},
		"administrator":           {`image: a:1, environment: {GF_SECURITY_ADMIN_PASSWORD: $A_PASS}`, "", true},
		"signing key":             {`image: a:1, environment: {JWT_SECRET: $A_PASS}`, "", true},
		"mail account":            {`image: a:1, environment: {SMTP_PASSWORD: $A_PASS}`, "", false},
		"client of a cache":       {`image: a:1, environment: {REDIS_PASSWORD: $A_PASS}`, "", false},
		"may be empty":            {`image: mysql:8, environment: {MYSQL_PASSWORD: "${A_PASS:-}"}`, "", false},
		"committed value":         {`image: mysql:8, environment: {MYSQL_PASSWORD: $A_PASS}`, "A_PASS=a", false},
		"disabled service":        {`image: mysql:8, profiles: [db], environment: {MYSQL_PASSWORD: $A_PASS}`, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			x, err := expandShop(t, tree{".env": c.committed, "compose.yaml": "services: {web: {image: a:1}, other: {" + c.service + "}}"}, "", "")
			must(t, err)
			if got := slices.ContainsFunc(x.Variables, func(v Variable) bool { return v.Required }); got != c.isRequired {
				t.Errorf("required = %t, want %t", got, c.isRequired)
			}
			for _, config := range []map[string]string{nil, {"A_PASS": ""}} {
				_, blocked := release(t, x, config)
				if got := len(blocked) == 1 && blocked[0].Reason == compose.ConfigMissing; got != c.isRequired {
					t.Errorf("with the config %v, blocked = %+v; want ConfigMissing: %t", config, blocked, c.isRequired)
				}
			}
			_, blocked := release(t, x, map[string]string{"A_PASS": "set"})
			wantJSON(t, "blocked with a value", blocked, "null")
		})
	}
}

func TestImportRefusesAPasswordWithoutValue(t *testing.T) {
	t.Parallel()
	_, err := importComposeText(t, composeFileWithService("environment: ['POSTGRES_PASSWORD=${DB_PASSWORD}']"), nil)
	assertContains(t, fmt.Sprint(err), "POSTGRES_PASSWORD: would be empty; set DB_PASSWORD in .env")
	_, err = importComposeText(t, composeFileWithService("environment: {MYSQL_PASSWORD: '', ADMIN_PASS: '${A:-}', SMTP_PASSWORD: $B}"), nil)
	must(t, err)
}
