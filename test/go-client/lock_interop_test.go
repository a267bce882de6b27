package api_test

import (
	"bufio"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/consul/sdk/testutil"
	"github.com/stretchr/testify/require"
)

// Hands a lock from api.Lock to the TypeScript client's lock or election, and back.
func TestLockInteroperability(t *testing.T) {
	for _, mode := range []string{"lock", "elect"} {
		t.Run(mode, func(t *testing.T) { handOverLock(t, mode) })
	}
}

func handOverLock(t *testing.T, mode string) {
	const key = "jobs/nightly"
	server, err := testutil.NewTestServerConfigT(t, nil)
	require.NoError(t, err)
	defer server.Stop()
	server.WaitForSerfCheck(t)
	client, err := api.NewClient(&api.Config{Address: server.HTTPAddr})
	require.NoError(t, err)
	entry := func() *api.KVPair {
		pair, _, err := client.KV().Get(key, nil)
		require.NoError(t, err)
		return pair
	}
	waitForSession := func(name string) {
		require.Eventually(t, func() bool {
			sessions, _, _ := client.Session().List(nil)
			for _, session := range sessions {
				if session.Name == name {
					return true
				}
			}
			return false
		}, 2*time.Minute, 10*time.Millisecond, name)
	}

	first, err := client.LockKey(key)
	require.NoError(t, err)
	_, err = first.Lock(nil)
	require.NoError(t, err)
	heldByGo := entry()

	holder := exec.Command(os.Getenv("PROCONSUL_NODE"), os.Getenv("PROCONSUL_LOCK_HOLDER"), "http://"+server.HTTPAddr, mode, key)
	holder.Stderr = os.Stderr
	stdin, err := holder.StdinPipe()
	require.NoError(t, err)
	stdout, err := holder.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, holder.Start())
	defer holder.Process.Kill()
	acquired := make(chan string, 1)
	go func() {
		lines := bufio.NewScanner(stdout)
		lines.Scan()
		acquired <- lines.Text()
	}()

	waitForSession("Lock")
	require.Never(t, func() bool { return len(acquired) > 0 }, 200*time.Millisecond, 10*time.Millisecond)
	require.Equal(t, heldByGo, entry())
	require.NoError(t, first.Unlock())
	session := <-acquired
	require.NotEmpty(t, session)
	require.Equal(t, session, entry().Session)

	attempt, err := client.LockOpts(&api.LockOptions{Key: key, LockTryOnce: true, LockWaitTime: 100 * time.Millisecond})
	require.NoError(t, err)
	lost, err := attempt.Lock(nil)
	require.NoError(t, err)
	require.Nil(t, lost, "api.Lock acquired a held lock")

	last, err := client.LockOpts(&api.LockOptions{Key: key, SessionName: "last", Value: []byte("last")})
	require.NoError(t, err)
	result := make(chan error, 1)
	go func() {
		_, err := last.Lock(nil)
		result <- err
	}()
	waitForSession("last")
	require.Equal(t, session, entry().Session)
	require.NoError(t, stdin.Close())
	require.NoError(t, <-result)
	require.NoError(t, holder.Wait())
	require.Equal(t, "last", string(entry().Value))
	require.EqualValues(t, 3, entry().LockIndex)
	require.NoError(t, last.Unlock())
}
