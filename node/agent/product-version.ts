/** The Proconsul version, as distinct from the Consul API version that it implements. */

import manifest from '../../package.json' with { type: 'json' };

export const PRODUCT_VERSION: string = manifest.version;
