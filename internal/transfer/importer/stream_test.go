// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/transfer/respclient"
)

// A client's WAIT on the source sends GETACK to the import. The answer must not wait for the next periodic ACK, or for
// the target, which applies nothing while it loads the snapshot.
func TestGetAckIsAnsweredAtOnce(t *testing.T) {
	spool, err := (&importJob{config: Config{TempDir: t.TempDir()}}).newTempFile()
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		const snapshotOffset = 100
		near, master := net.Pipe()
		defer newStream(&replicationLink{conn: respclient.New(near, time.Minute), offset: snapshotOffset}, spool, 0).close()
		acks, began := respclient.NewReader(master), time.Now()
		expectAck := func(offset int) {
			t.Helper()
			ack, err := acks.Reply()
			if got, want := strings.Join(ack.Texts(), " "), fmt.Sprint("REPLCONF ACK ", offset); got != want || time.Since(began) > 0 {
				t.Errorf("the import has sent %q (%v) after %v, want %q at once", got, err, time.Since(began), want)
			}
		}
		expectAck(snapshotOffset)
		writes := encode(strings.Repeat("INCR n;", 2*waitingUnits) + "REPLCONF GETACK *")
		io.WriteString(master, writes)
		expectAck(snapshotOffset + len(writes))
	})
}
