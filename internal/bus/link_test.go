package bus

import (
	"errors"
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

func TestUnavailableQueueIsNotMissing(t *testing.T) {
	for reason, missing := range map[string]bool{
		"no queue 'builds' in vhost '/'":  true,
		"no exchange 'mesh' in vhost '/'": true,
		"home node 'mesh@localhost' of durable queue 'builds' in vhost '/' is down or inaccessible": false,
		"failed to perform operation on queue 'builds' in vhost '/' due to timeout":                 false,
		"queue 'builds' in vhost '/' process is stopped by supervisor":                              false,
	} {
		err := fmt.Errorf("declare: %w", &amqp.Error{Code: amqp.NotFound, Reason: "NOT_FOUND - " + reason})
		permanent, notFound := isPermanent(err), errors.Is(translateAMQPError(err), ErrNotFound)
		if permanent != missing || notFound != missing {
			t.Errorf("%s: permanent = %t, ErrNotFound = %t; want both %t", reason, permanent, notFound, missing)
		}
	}
}
