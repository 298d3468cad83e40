/** A server-sent event. A broker also sends events that have only an ID; their type and data are empty. */
export interface ServerEvent {
	id: string | undefined;
	type: string;
	data: string;
}

/** EventParser splits the text of an event stream into events. It never returns an event that was cut short. */
export class EventParser {
	#partialLine = '';
	#id: string | undefined;
	#type = '';
	#data: string[] = [];

	/** Adds the next part of the stream and returns the events that it completes. */
	push(text: string): ServerEvent[] {
		const lines = text.split('\n');
		lines[0] = this.#partialLine + (lines[0] ?? '');
		this.#partialLine = lines.pop() ?? '';
		return lines.flatMap((line) => this.#addLine(line.endsWith('\r') ? line.slice(0, -1) : line));
	}

	#addLine(line: string): ServerEvent[] {
		if (line === '') {
			const event = { id: this.#id, type: this.#type, data: this.#data.join('\n') };
			const empty = this.#id === undefined && this.#data.length === 0;
			[this.#id, this.#type, this.#data] = [undefined, '', []];
			return empty ? [] : [event];
		}
		const [prefix = '', field] = /^([^:]*):? ?/.exec(line) ?? [];
		const value = line.slice(prefix.length);
		if (field === 'id') {
			this.#id = value;
		} else if (field === 'event') {
			this.#type = value;
		} else if (field === 'data') {
			this.#data.push(value);
		}
		return [];
	}
}
