/**
 * Classes of system calls, and the errors of their manual pages that a correct program can get. Those that mean a
 * wrong argument, such as `EBADF`, or that libuv retries, such as `EINTR`, are left out.
 */

interface CallClass {
  readonly calls: string;
  /** Separated by spaces. The default tier uses the first. */
  readonly errors: string;
  /** Restricts the fault to the open descriptors and existing files with such paths. */
  readonly only?: RegExp;
  /** Spares the descriptors with such paths, and those of the event loop. */
  readonly except?: RegExp;
  readonly durationMs?: number;
  /** Another class covers these calls in the default tier. */
  readonly isNightly?: true;
  /** Servers may exit. */
  readonly breaksRaft?: true;
  /** The commands that end with their connection may exit. */
  readonly breaksConnections?: true;
  /** A gateway loses a worker process, which it must replace. */
  readonly killsWorker?: true;
}

export interface Fault extends CallClass {
  readonly name: string;
  readonly error: string;
}

const RAFT_LOG = /\.wal$/;
const WRITES = 'write,writev,pwrite64,pwritev';
const SYNCS = 'fsync,fdatasync';
const breaksConnections = true;

const CLASSES: Readonly<Record<string, CallClass>> = {
  // It outlasts the interval of the agent's metrics.
  open: {
    calls: 'open,openat',
    errors: 'EMFILE ENFILE EACCES ENOMEM ENOSPC EDQUOT EROFS EPERM',
    durationMs: 11_000,
  },
  stat: { calls: 'statx,access,faccessat,statfs', errors: 'EACCES ENOMEM ELOOP EIO' },
  list: { calls: 'getdents64', errors: 'ENOENT EIO' },
  rename: { calls: 'rename,renameat,renameat2', errors: 'ENOSPC EACCES EBUSY EDQUOT EROFS ENOMEM' },
  'mkdir and unlink': {
    calls: 'mkdir,mkdirat,unlink,unlinkat,rmdir',
    errors: 'EROFS EACCES EPERM ENOSPC EIO',
  },
  sync: { calls: SYNCS, errors: 'EIO ENOSPC EDQUOT', except: RAFT_LOG },
  // Without a rename, a rotated log still has the selected path.
  close: { calls: 'close,rename,renameat,renameat2', errors: 'EIO ENOSPC EDQUOT', only: /\/logs\// },
  // libuv aborts if it cannot read the pipe of a new child, so new descriptors are selected by their paths.
  read: {
    calls: 'read,readv,pread64',
    errors: 'EIO ECONNRESET ETIMEDOUT',
    only: /^socket:|^\//,
    breaksConnections,
  },
  write: {
    calls: WRITES,
    errors: 'EIO ENOSPC EDQUOT EFBIG EPIPE EPERM',
    except: RAFT_LOG,
    breaksConnections,
  },
  socket: {
    calls: 'socket,socketpair',
    errors: 'EMFILE ENFILE ENOBUFS ENOMEM',
    killsWorker: true,
  },
  'network socket': { calls: 'socket', errors: 'EACCES EAFNOSUPPORT', isNightly: true },
  bind: { calls: 'bind,listen', errors: 'EADDRINUSE EADDRNOTAVAIL EACCES' },
  connect: {
    calls: 'connect',
    errors: 'ENETUNREACH EHOSTUNREACH ECONNREFUSED ETIMEDOUT EADDRNOTAVAIL EACCES EPERM EAGAIN',
  },
  accept: { calls: 'accept,accept4', errors: 'ENOBUFS EMFILE ENFILE ENOMEM ECONNABORTED EPERM EPROTO' },
  'socket options': { calls: 'setsockopt,getsockname,getpeername,shutdown', errors: 'ENOBUFS ENOTCONN' },
  send: { calls: 'sendto,sendmsg,sendmmsg', errors: 'ENOMEM ENOBUFS ENETUNREACH EPERM EMSGSIZE' },
  // glibc aborts on ECONNREFUSED from a netlink socket, which the kernel never reports.
  receive: { calls: 'recvfrom,recvmsg,recvmmsg', errors: 'ENOMEM EHOSTUNREACH' },
  fork: { calls: 'clone,clone3,fork,vfork', errors: 'ENOMEM EAGAIN', killsWorker: true },
  execute: { calls: 'execve', errors: 'EAGAIN ENOMEM EMFILE ENFILE ETXTBSY EIO', killsWorker: true },
  kill: { calls: 'kill', errors: 'EPERM ESRCH' },
  "appending to Raft's log": { calls: WRITES, errors: 'EDQUOT ENOSPC', only: RAFT_LOG, isNightly: true },
  "Raft's log": {
    calls: `${WRITES},${SYNCS}`,
    errors: 'EIO ENOSPC EDQUOT',
    only: RAFT_LOG,
    breaksRaft: true,
    breaksConnections,
  },
};

export function listFaults(hasEveryError: boolean): Fault[] {
  return Object.entries(CLASSES)
    .filter(([, { isNightly }]) => hasEveryError || !isNightly)
    .flatMap(([name, each]) =>
      each.errors.split(' ', hasEveryError ? undefined : 1).map((error) => ({ ...each, name, error })),
    );
}
