/** Request body types for `/v1`. Fields are optional unless the request requires them. */

import type { AutopilotSettings } from './autopilot.ts';
import type * as catalog from './catalog.ts';
import type * as coordinate from './coordinate.ts';
import type * as definitions from './definitions.ts';
import type { PreparedQueryDefinition } from './prepared-query.ts';
import type { Input } from './schema.ts';
import type * as session from './session.ts';
import type * as txn from './txn.ts';

export type AutopilotRequest = Input<typeof AutopilotSettings>;
export type CatalogCheck = Input<typeof catalog.CatalogCheck>;
export type CatalogDeregistration = Input<typeof catalog.CatalogDeregistration>;
export type CatalogRegistration = Input<typeof catalog.CatalogRegistration>;
export type CatalogService = Input<typeof catalog.CatalogService>;
export type CheckRegistration = Input<typeof definitions.CheckRegistration>;
/** The fields that standalone checks and service checks share. */
export type CheckSpecification = Omit<ServiceCheckRegistration, 'CheckID' | 'Name'>;
export type CheckUpdate = Input<typeof definitions.CheckUpdate>;
export type CoordinateUpdate = Input<typeof coordinate.CoordinateUpdate>;
/** A Go duration such as `1m30s`, or nanoseconds. */
export type Duration = string | number;
export type QueryRequest = Input<typeof PreparedQueryDefinition>;
export type ServiceCheckRegistration = Input<typeof definitions.CheckDefinition>;
export type ServiceRegistration = Input<typeof definitions.ServiceDefinition>;
export type SessionRequest = Input<typeof session.SessionRequest>;
/** Exactly one property must be set. */
export type TxnOperation = Omit<TypedTxnOperation, 'Check'> & {
  /** `get` and `delete` need only `Node` and `CheckID`. */
  Check?: NonNullable<TypedTxnOperation['Check']> | { Verb: string; Check: Record<string, unknown> };
};
type TypedTxnOperation = Input<typeof txn.TxnOperation>;
