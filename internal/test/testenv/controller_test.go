package testenv

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
)

func TestControllerGetsCheaperServersUnlessAsked(t *testing.T) {
	empty := &Template{Prepare: func(context.Context, string) error { return nil }}
	type choice struct{ rabbitMQ, tcp, genericPlans bool }
	for name, c := range map[string]struct {
		asInstalled string
		useRabbitMQ bool
		want        choice
	}{
		"default":      {want: choice{genericPlans: true}},
		"UseRabbitMQ":  {useRabbitMQ: true, want: choice{rabbitMQ: true, genericPlans: true}},
		"as installed": {asInstalled: "1", want: choice{rabbitMQ: true, tcp: true}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(asInstalledVariable, c.asInstalled)
			if c.useRabbitMQ {
				UseRabbitMQ(t)
			}
			if first, second := ControllerBroker(t), ControllerBroker(t); first != second {
				t.Errorf("brokers = %s and %s, want the same", first.Host, second.Host)
			}
			var got choice
			_, got.rabbitMQ = servers.leased.Load(t)
			conn, err := pgx.Connect(t.Context(), empty.ControllerDatabase(t))
			must(t, err)
			defer conn.Close(t.Context())
			const query = `SELECT inet_client_addr() IS NOT NULL, current_setting('plan_cache_mode') = 'force_generic_plan'`
			must(t, conn.QueryRow(t.Context(), query).Scan(&got.tcp, &got.genericPlans))
			if got != c.want {
				t.Errorf("servers = %+v, want %+v", got, c.want)
			}
		})
	}
}
