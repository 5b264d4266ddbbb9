// The Go client of Apache Pulsar, unmodified, as a guest of a running broker.
//
//	guest PULSAR_URL HTTP_URL KEYS_DIR [scenario ...]   against a broker that somebody else runs
//	guest --own HULSE_BINARY KEYS_DIR [scenario ...]    starts its own, where the scenario needs to kill it
//
// Prints a line per scenario, `ok NAME`, `gap NAME: what the client lacks` or `FAILED NAME: why`, and ends with 1 if
// any failed. With GUEST_SMALL in the environment, what is large is small: for recordings.
package main

import (
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
)

type scenario struct {
	name string
	play func(*place)
}

var visits = []scenario{
	{"together", together},
	{"exclusive", exclusive},
	{"shared", shared},
	{"key_shared_churn", keySharedChurn},
	{"failover", failover},
	{"access_modes", accessModes},
	{"wait_for_exclusive", waitForExclusive},
	{"readers", readers},
	{"table_view", tableView},
	{"compaction", compaction},
	{"seek", seek},
	{"seek_into_batch", seekIntoBatch},
	{"partitions_by_key", partitionsByKey},
	{"pattern", pattern},
	{"cumulative", cumulative},
	{"batches_and_partial_acks", batchesAndPartialAcks},
	{"partial_batches_in_small_queue", partialBatchesInSmallQueue},
	{"batch_receive", batchReceive},
	{"negative_ack", negativeAck},
	{"delayed", delayed},
	{"seek_races_acks", seekRacesAcks},
	{"producer_crash", producerCrash},
	{"late_sequence_ids", lateSequenceIDs},
	{"dead_letters", deadLetters},
	{"dead_letters_of_subscription", deadLettersOfSubscription},
	{"dead_letters_of_both", deadLettersOfBoth},
	{"retry_topic", retryTopic},
	{"zero_queue", zeroQueue},
	{"last_message_id", lastMessageID},
	{"chunks", chunks},
	{"seek_chunks", seekChunks},
	{"encryption", encryption},
	{"schemas", schemas},
	{"unsubscribe", unsubscribe},
	{"http_lookup", httpLookup},
	{"thousand_producers", thousandProducers},
	{"non_persistent", nonPersistent},
}

var ownVisits = []scenario{
	{"kill_with_resend", killWithResend},
	{"zero_queue_through_kill", zeroQueueThroughKill},
	{"zero_queue_asks_while_away", zeroQueueAsksWhileAway},
	{"permits_after_kill", permitsAfterKill},
	{"permits_of_queue_after_kill", permitsOfQueueAfterKill},
	{"close_while_reconnecting", closeWhileReconnecting},
	{"send_times_out", sendTimesOut},
	{"chunks_through_kill", chunksThroughKill},
}

func main() {
	if len(os.Args) == 5 && os.Args[1] == sendsUntilKilled {
		sendUntilKilled(os.Args[2], os.Args[3], os.Args[4])
		return
	}
	if len(os.Args) < 4 {
		fmt.Fprintln(os.Stderr, "usage: guest PULSAR_URL HTTP_URL KEYS_DIR [scenario ...]"+
			" | guest --own HULSE_BINARY KEYS_DIR [scenario ...]")
		os.Exit(2)
	}
	own := os.Args[1] == "--own"
	wanted := os.Args[4:]
	list := visits
	if own {
		list = ownVisits
	}
	failures := 0
	for _, one := range list {
		if len(wanted) > 0 && !slices.Contains(wanted, one.name) {
			continue
		}
		if why := played(one, own); why != "" {
			failures++
			fmt.Printf("FAILED %s: %s\n", one.name, strings.ReplaceAll(why, "\n", " "))
		} else {
			fmt.Printf("ok %s\n", one.name)
		}
	}
	if failures > 0 {
		os.Exit(1)
	}
}

// played gives the reason of the failure, or nothing.
func played(one scenario, own bool) (why string) {
	// Every scenario is reported, whatever went wrong in it.
	defer func() {
		if problem := recover(); problem != nil {
			why = fmt.Sprint(problem)
			debug.PrintStack()
		}
	}()
	here := &place{url: os.Args[1], http: os.Args[2], keys: os.Args[3]}
	if own {
		here = ownBroker(os.Args[2], os.Args[3])
		defer here.remove()
	}
	defer here.closeClients()
	one.play(here)
	return ""
}
