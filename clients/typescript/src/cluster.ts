export const clusterHeader = 'Quire-Cluster';

/**
 * ClusterPin holds the ID of the cluster that served the first request. A broker of another cluster rejects requests that
 * carry it.
 *
 * The client follows a replacement of its cluster, as after a restore: when none of the given addresses leads to the
 * cluster, and most lead to one other. Fewer do not suffice: one may have been reused while the others are only down.
 */
export class ClusterPin {
	id: string | undefined;
	readonly #given: Set<string>;
	/** The given addresses that have failed since the cluster last responded, with the cluster that they led to. */
	readonly #failed = new Map<string, string | undefined>();

	constructor(given: string[]) {
		this.#given = new Set(given);
	}

	/** Records the outcome of an attempt. Only responses of the API name a cluster, and not those of old brokers. */
	record(url: string, cluster: string | undefined, succeeded: boolean): void {
		if (this.id === undefined) {
			this.id = succeeded ? cluster : undefined;
		} else if (cluster === this.id || succeeded) {
			this.#failed.clear();
		} else if (this.#given.has(url)) {
			const clusters = [...this.#failed.set(url, cluster).values()];
			const majority = clusters.find((id) => id !== undefined && 2 * clusters.filter((other) => other === id).length > this.#given.size);
			if (majority !== undefined && clusters.length === this.#given.size) {
				this.id = majority;
				this.#failed.clear();
			}
		}
	}
}
