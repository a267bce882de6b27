import { badRequest, messageOf } from '../../../shared/errors.ts';
import { AMBIGUOUS_WRITE } from '../../../shared/instances/ambiguous-writes.ts';
import type {
  FloatingCheckChange,
  FloatingDeregistration,
  FloatingRegistration,
  PlacedService,
} from '../../../shared/model/floating.ts';
import type { Backend, CallOptions } from '../../rpc/backend.ts';
import { floatingChecks, floatingDeregister, floatingRegister } from '../../rpc/endpoints.ts';

export class PlacementWriter {
  readonly #backend: Backend;

  constructor(backend: Backend) {
    this.#backend = backend;
  }

  /** @throws ConsulError 400 if a check ID is taken */
  register(
    registration: FloatingRegistration,
    options: CallOptions,
    needsUniqueChecks = false,
  ): Promise<PlacedService> {
    const args = { ...registration, ...(needsUniqueChecks && { needsUniqueChecks }) };
    return this.#backend.write(floatingRegister, args, options).catch(asAmbiguous);
  }

  /** @throws ConsulError 400 if a check ID is taken */
  changeChecks(
    change: FloatingCheckChange,
    options: CallOptions,
    needsUniqueChecks = false,
  ): Promise<PlacedService> {
    const args = { ...change, ...(needsUniqueChecks && { needsUniqueChecks }) };
    return this.#backend.write(floatingChecks, args, options).catch(asAmbiguous);
  }

  deregister({ isRequested, ...request }: FloatingDeregistration, options: CallOptions): Promise<number> {
    return this.#backend.write(
      floatingDeregister,
      { ...request, ...(isRequested && { isRequested }) },
      options,
    );
  }
}

function asAmbiguous(error: unknown): never {
  const at = messageOf(error).indexOf(AMBIGUOUS_WRITE);
  throw at === -1 ? error : badRequest(messageOf(error).slice(at));
}
