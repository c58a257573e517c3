// Package bus is Mesh's RabbitMQ client. It defines the exchanges, queues and accounts that the
// controller, hosts and builders communicate through.
//
// # Topology
//
// Only the controller can publish to the [Orders] exchange. Builders and hosts publish results and
// reports to [Answers]. One exchange would not be enough: before RabbitMQ 4.0, a CC or BCC header
// bypasses topic permissions. The controller declares all queues, as quorum queues, so builders and
// hosts need no configure permission. [MeshTopology], [NodeTopology] and [ReplyTopology] define the
// queues. [BuilderAccount], [NodeAccount] and [ControllerAccount] define the permissions.
//
// # Guarantees
//
//   - [Conn.Publish] returns nil only after the broker has confirmed the message and routed it to
//     at least one queue. It resends after a lost connection, so a consumer may receive the same
//     MessageID twice.
//   - [Conn.Consume] acknowledges a message only after its handler returns. The handler's context
//     is cancelled when the channel closes, because the broker then redelivers the message.
//   - Lost connections are reopened with capped exponential backoff, and their topologies are
//     declared again before use. Ready is false in the meantime. In a cluster, a connection
//     moves to another node; heartbeats detect a node that has lost power.
//   - Publishing and consuming use separate connections, because a broker alarm blocks everything
//     on a publishing connection, including acknowledgements. [State] reports the alarm, and every
//     wait can be cancelled.
//   - Every message carries its sender's user name, which the broker verifies. Consumers check it
//     against the routing key with [Delivery.Builder] and [Delivery.Reporter].
//
// The AMQP library's automatic recovery is disabled, because after a recovery an acknowledgement
// can apply to the wrong message. A channel is used by one goroutine at a time and is discarded
// after an error. Notification channels are buffered.
//
// # Quorum queues
//
// All queues are quorum queues, which RabbitMQ replicates when they are created. It does not extend them to nodes that
// join later, so mesh doctor reports queues with fewer than three replicas.
//
// RabbitMQ 4 drops a message after 20 deliveries, which a database outage can use up. The controller sets the policy
// mesh with a limit of 1,000,000,000. The documented value for no limit, -1, makes RabbitMQ 3 drop a message after one
// delivery. Only one policy applies to a queue, so one of your own with a higher priority must set delivery-limit too.
//
// A cluster counts the consumers of a lost RabbitMQ node until that node returns. To choose among builders, the controller
// waits for each consumer of the build queue to appear in the connection list, which can take 20 seconds after such a loss.
package bus
