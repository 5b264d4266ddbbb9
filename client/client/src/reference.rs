//! How the client behaves in detail. This module has only documentation.

/// What can come twice, and what is acknowledged without being received.
///
/// A message is acknowledged only after the application has received it, and one that is not
/// acknowledged comes again. A cumulative ack therefore leaves out an unreadable message and the
/// chunks of an incomplete one. The exceptions are logged: a wrong checksum,
/// [`OnUnreadable::Discard`](crate::OnUnreadable::Discard), and [chunks] that expire. An unreadable
/// message that becomes a dead letter is reported as an error first.
///
/// A message that the application has not failed comes twice only for one of these causes:
///
/// | Cause | What comes again |
/// | --- | --- |
/// | A lost connection, an unload or a close | What the broker has no ack for. A producer also resends, unless the topic deduplicates. |
/// | A move to [another cluster](crate::Failover) | What that cluster has no ack for |
/// | An aborted transaction | What it acknowledged, and the unanswered rest of those batches. On an Exclusive or Failover subscription, the partition's unacknowledged messages. |
/// | A seek | Everything from there |
/// | A nack or an ack timeout on an Exclusive or Failover subscription | The partition's unacknowledged messages |
/// | A Failover hand-over | What the old consumer was handling. It drops its prefetched messages when it is told. |
/// | A partition that closes for [staging], or a Key_Shared one for the [memory] budget | What the application has not answered within 30 s |
/// | A Shared consumer's own request for [chunks] | Rarely, a message that was completed meanwhile |
/// | Several Key_Shared consumers, or a shared redelivery, on Apache Pulsar 4.0.8 | Rarely, an entry that the broker dispatches twice |
/// | A nack of a batched message | The others of its batch that are unanswered after twice the nack delay, and at least a second after both the delay and the receipt of its last message |
/// | A broker without batch index acks, such as Apache Pulsar 4.0 by default | The whole batch of a nacked or unacknowledged message, unless it returns to the same consumer on the same connection. Consumers that always close before they finish a batch can receive it again and again. |
///
/// Apache Pulsar 4.0.8 sometimes reorders a Key_Shared key that moves to another consumer, also for
/// its Python client. It confirms acks before it stores them, so an unload or a crash just after a
/// `flush` can still redeliver their messages. With transactions enabled, 5.0.1 can report a topic as
/// empty to any client until the next message, if all were published while the topic was loading. A
/// reader then has no more, and a table view opens empty and fills afterwards.
///
/// # Transactions
///
/// - A consumer is not told when another handle ends its transaction. After a cumulative ack, also
///   call `commit` or `abort` on the first handle before acknowledging more. Otherwise the aborted
///   messages come out of order, and on Apache Pulsar a plain cumulative ack covers them.
/// - Once all messages of a batch are in open transactions, Apache Pulsar accepts further acks of them. A
///   consumer notices that among its own acks, but two consumers that both got such a message, as after a
///   reconnect, can both commit it. Unbatched messages are not affected.
/// - On Apache Pulsar, a consumer that has not yet acknowledged in a transaction acknowledges, with
///   its own part of a batch, what the transactions of other consumers hold of it.
///
/// # Permits
///
/// The broker debits permits for each entry that it sends, and a client that returns too few
/// eventually stalls. This one returns each entry's permits exactly once, also for partial batches,
/// duplicates, chunks, dead letters and entries that cannot be read. It uses the count that Hulse
/// sends, and with Apache Pulsar derives it from the batch size and the ack set. Permits from
/// before a reconnect or seek are never returned to the new consumer. Corrupt data does not close
/// the connection.
///
/// A consumer that has run dry grants Apache Pulsar up to eight extra permits within 40 s, because
/// its dispatchers can otherwise wait with a backlog.
pub mod delivery {}

/// How a consumer assembles chunked messages.
///
/// A message may have 256 MiB. A partition begins one when no other is in assembly, or when it fits
/// the [memory] budget and all messages in assembly stay within the larger of a quarter of the
/// budget and 4 MiB. If interleaved messages of one partition exceed the larger of the budget and
/// 16 MiB, the consumer drops some and has them redelivered; an Exclusive or Failover subscription
/// then goes back as after a nack. A reader drops them only above 256 MiB, and then reads them again.
/// On a non-persistent topic they are reported as unreadable.
///
/// The id of a received message knows the first chunk of the messages that it interrupted, also in
/// `to_bytes`, so a reader or a seek that resumes there misses none. From the end, and on Apache
/// Pulsar from a time or a producer's id, a message that began earlier is skipped with a warning.
///
/// A message stalls while no chunk comes although the connection has room. A Shared or Key_Shared
/// consumer then asks for its chunks again, after a wait that doubles up to 10 min. The first wait is
/// 1 s, or 3 s for a Shared subscription on Apache
/// Pulsar, where it falls to 0.2 s while the requests prove necessary. The chunks of a message that
/// cannot be completed, because its producer died or a seek passed its start, are acknowledged
/// after [`chunk_expiry`](crate::ConsumerBuilder::chunk_expiry). Hulse ignores those acks, and
/// abandons such messages itself. Replicated chunks never expire. A consumer with 10,000 incomplete
/// messages fails.
///
/// # Shared subscriptions on Apache Pulsar
///
/// Its Shared dispatcher has three defects, with any client, so prefer Key_Shared. The messages
/// stay in the backlog, and unloading the topic delivers them. Hulse has none of them.
///
/// | Versions | Defect | What the consumer does |
/// | --- | --- | --- |
/// | 4.0.8 and 5.0.1 | The rest of a message is kept for a consumer that is gone, which can stop the partition for all consumers. | A close first receives the rest of its messages, for up to 5 s, all of which it waits if one was abandoned or has moved. That cannot help after a crash, a lost connection or a seek, or when a message begins during the close. |
/// | 4.0 before 4.0.11 | A consumer is assigned more chunks than its permits. With several consumers, even a clean close or a `pause` then often stops the partition. | It grants permits for the whole rest of a message, as far as the budget allows. |
/// | 4.0 before 4.0.9 | Chunks that were read are skipped when a redelivery has used up the permits. | It grants a permit for each entry that it asks for again, up to 64 beyond its window. |
pub mod chunks {}

/// How a consumer stays within [`prefetch_bytes`](crate::ConsumerBuilder::prefetch_bytes).
///
/// Partitions take turns with equal numbers of messages, and one that has been quiet is next after
/// the open batch. If the budget is too small for an entry of each, they also take turns to ask for
/// one. Receiving waits while dead letters hold a quarter of the budget (1 to 16 MiB).
///
/// # When messages grow
///
/// The protocol counts messages, and permits cannot be taken back. When more arrives than the
/// budget allows, by an eighth to a quarter, the consumer drops the rest and gets it again once its
/// queue is empty. Nothing is lost or reordered. Each overflow lowers the prefetch for longer, so
/// they become rare. Hulse sends all chunks of a message for one permit, so the rest of a message that
/// has begun may exceed the budget by 1 MiB.
///
/// | Subscription | Gets the dropped entries by |
/// | --- | --- |
/// | Exclusive, Failover, reader | Going back, and skipping what it has |
/// | Key_Shared | Subscribing again, once the application has answered its messages. One that waits for more messages first stalls for 30 s and gets its own again. |
/// | Shared | The same, if the application answers within a second and no message was chunked. Otherwise a redelivery request, which raises their redelivery count. On Apache Pulsar, a chunked message is dropped whole if its first chunk does not fit; otherwise its rest may exceed the budget by 1 MiB. |
/// | Any, on a non-persistent topic | Nothing: they are lost, with a warning |
///
/// Apache Pulsar can hold a shared subscription's backlog back until the next message is published,
/// if all its consumers reconnect during a redelivery. That happens with any client. While a Shared
/// consumer subscribes again there, it therefore keeps a second one without permits. Key_Shared has
/// no such protection, and nothing helps after a lost connection.
///
/// # Limits
///
/// - One entry is always accepted and decompressed, and one chunked message assembled, whatever its
///   size. Leave room for about four of the largest message: one in hand, one in assembly, and its
///   decrypted and decompressed copies.
/// - Messages that the application holds are its own memory. One from a batch keeps the whole
///   batch.
/// - `prefetch_bytes` counts live memory. glibc's allocator can keep a multiple of it, once per
///   thread; [staging] sees that.
/// - An Exclusive or Failover partition also remembers its unacknowledged entries, in up to 512
///   KiB.
/// - No client setting helps when the application itself allocates the rest of the limit at once.
/// - A send that timed out keeps its share of `max_pending_bytes` until the socket has taken it or
///   the connection has closed.
/// - Staging needs persistent topics. Readers and table views have only the byte budget.
pub mod memory {}

/// What a consumer with [`Staging`](crate::Staging) does.
///
/// | Source | Limit | Usage |
/// | --- | --- | --- |
/// | `Memory::auto()` (Linux) | The smallest of the cgroup's and its ancestors' (v1 or v2), `RLIMIT_DATA`, `RLIMIT_AS` and the machine's memory | What the kernel compares with that limit and cannot reclaim |
/// | `Memory::cgroup(directory)` | That cgroup's | Its usage without page cache and cached inodes; tmpfs counts |
/// | `Memory::limit(bytes)` | As given | Resident memory on Linux; elsewhere only what the consumer holds |
/// | `Memory::custom(function)` | The application's | The application's |
///
/// The consumer creates its subscription on every partition, also after each reconnect, so that none loses
/// messages. It starts with no partition, and samples the memory ten times a second. A seek or an unsubscribe
/// also reaches the partitions that it has not taken. With the default settings:
///
/// | Memory in use | Response |
/// | --- | --- |
/// | Below 75% (`water_marks`) | Adds 4 partitions (`batch`) every 2 s (`interval`), one of each topic first. Prefetching may fill memory up to 67.5%, the middle between the marks. |
/// | 75% or more | Stops adding, and shrinks each partition's prefetch to 64 KiB or one message. What arrives beyond that is [dropped](memory#when-messages-grow). |
/// | Still 75% after 10 to 30 s | Sheds a tenth of its partitions every 30 s (`cooldown`). It stops if two sheds in a row free nothing. |
/// | 90% or more | Prefetches one message per partition, and sheds a fifth at once and then every 15 s. |
/// | Below 60% again, apart from prefetch that can shrink | Adds partitions again after a cooldown. The wait doubles each time growth ends in shedding, up to 8 min. |
///
/// Below 90%, memory that the prefetch has freed and the allocator has kept is no reason to shed or
/// to stay paused; with glibc the consumer also calls `malloc_trim`. Idle partitions reserve no
/// memory. Several staged consumers in a process divide what is free.
///
/// # Shedding
///
/// - Shedding leaves one partition of each topic, and at least `floor` partitions in all.
/// - Topics take turns, one partition each. A larger topic has more turns, so every topic keeps
///   about the same fraction. The pod index determines the order and the delay, so pods under the
///   same pressure shed different partitions at different times.
/// - With `lag_aware(true)` the consumer asks for each partition's backlog every 5 s and sheds idle
///   partitions first. A missing or stale backlog counts as the median.
/// - A shed partition drops its prefetched messages, waits up to 30 s for the application to answer
///   or drop the others, sends its acknowledgements and closes. A later `ack` fails with
///   `ErrorKind::Revoked`, and the broker redelivers the message.
/// - No partition starves. One that has waited 5 min (`max_parked`) is queued for a turn of at
///   least one cooldown in place of an active one. Each cooldown swaps up to a quarter of the
///   active partitions, at least one and at most `batch`.
///
/// Which partitions a pod takes does not depend on the subscription type, which still decides how
/// the consumers of one partition share its messages:
///
/// | Type | A partition that this pod has not taken |
/// | --- | --- |
/// | Shared, Key_Shared | Goes to the other pods that have taken it |
/// | Failover | Goes to a standby that has taken it. A pod may be only the standby of a partition that it has taken. A standby has its share of the prefetch budget, so it accepts every activation, and sheds only under pressure. |
/// | Exclusive | Waits for a pod to take it. A pod that finds a partition busy takes another and tries again after the cooldown. |
///
/// # Metrics
///
/// [`Coverage::prometheus`](crate::Coverage::prometheus) has these, labelled `subscription`:
///
/// | Metric | Meaning |
/// | --- | --- |
/// | `pulsar_client_pods_needed` | The number of pods like this one that serve every partition: a power of two |
/// | `pulsar_client_pressure` | Unmet partitions divided by active ones: the memory that is lacking, in pods like this one |
/// | `pulsar_client_partitions`, `_partitions_active`, `_partitions_unmet` | All partitions, those subscribed, and those that the pod should serve but cannot |
/// | `pulsar_client_coverage_state{state}` | 1 for one of `growing`, `full`, `paused`, `saturated`, `shedding` and `at_floor` |
/// | `pulsar_client_shed_total` | Partitions shed |
/// | `pulsar_client_memory_used_bytes`, `_memory_limit_bytes` | The last sample |
/// | `pulsar_client_prefetched_bytes`, `_prefetch_budget_bytes` | What the consumer holds, and its budget |
///
/// Pressure rises when partitions have been out of reach for two cooldowns, or at once when the pod
/// is also above the high-water mark and cannot shed. It falls after two cooldowns. A pod that is
/// still adding partitions, serves all that it should, or is paused with memory to spare reports none.
///
/// Pods with different values of `pod_index` prefer different partitions without talking to each
/// other. The default is the ordinal in a StatefulSet pod's host name. Elsewhere it is random, so
/// the pods' ranges overlap by chance: three pods with room for 9 of 24 partitions cover 18 on
/// average, and serve the others in turns. The number of pods needed depends on whether they know
/// how many they are:
///
/// | `pod_count` | A pod should serve | Pods needed |
/// | --- | --- | --- |
/// | Not set | Every partition | `max(pulsar_client_pods_needed)`. The preferred ranges are evenly spaced only for 1, 2, 4, 8, … pods; with other counts, some partitions may be served only in turns. The count leaves each pod room to give parked partitions their turns. Gaps remain possible if a pod has room for only one partition of each topic, or is lag-aware. |
/// | A function that returns the current replica count; it needs an ordinal | An equal share | `count(pulsar_client_pressure) + sum(pulsar_client_pressure)`. Pressure falls to 0 when every share is served, so this only scales out. |
pub mod staging {}
