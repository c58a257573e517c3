// Package events is the extension that serves events to API clients and delivers them to webhooks.
//
// Each event is written to an outbox table in the same transaction as the change it describes. The fan-out
// reconciler copies events, in order, to each matching webhook's queue. It advances its outbox cursor in the
// same transaction as the copy, so a crash loses no events.
//
// A program receives the events about one subject, such as a node, in order. Each waits until the previous one
// is accepted or becomes a dead letter. Delivery is at least once, with a stable event ID. Signatures follow
// the Standard Webhooks specification.
//
// # Webhooks
//
// A delivery is retried unless its response is 2xx. After 429, 5xx, or no response within 10 seconds, all events for
// the webhook wait, for at least the time in Retry-After, up to an hour. After any other, only later events about the
// same subject wait, and only for a program. A later alert or commit status passes a refused one, which is dropped if both are
// about the same problem.
//
// # Alerts and commit statuses
//
// Chats, ntfy, mail and forges are formats of a webhook, and share its queue and retries. A webhook for people that names
// no event types receives alerts, which alerts.go selects. The fan-out stores each webhook's open problems in the
// transaction that queues their messages. So a failure that repeats is sent once, a success only if it ends a reported
// problem, and a restart changes neither. checks.go turns the findings of mesh doctor that have no event into events.
//
// A heartbeat is a format too, but has no queue, since a late one would hide an outage. A reconciler sends it, so it stops with
// the controllers, their workers or their database.
//
// Events carry their commit, so formatting reads no other extension's state and gives the same result on a retry.
//
// A chat message has at most 2,000 bytes and a value 600, and cannot mention anyone or form a link.
package events
